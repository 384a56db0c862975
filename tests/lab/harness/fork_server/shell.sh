# Read by the shell of each command on a lab host (BASH_ENV).
#
# Only direct calls use the fork server. `weave` is an ordinary process on a terminal, in a command line with a
# background job, which may get signals, and when a program such as timeout or setpriv starts it.
unset BASH_ENV
export -n FORK_SERVER FORK_PYTHON
fork_client=${BASH_SOURCE%/*}/client.py background='[^&>]&([^&>]|$)'
if [[ ! -t 0 && ! $BASH_EXECUTION_STRING =~ $background ]]; then
    weave() {
        # Python reads these when it starts.
        if [[ ${!PYTHON*}${!LC_*} || $LANG != C.UTF-8 ]]; then
            command weave "$@"
        else
            "$FORK_PYTHON" -IS "$fork_client" "$FORK_SERVER" "$@"
        fi
    }
fi
