# Installs the product and runs its unit and surface tests: run.sh ROOT PYTHON PACKAGES REPOSITORY [PYTEST_OPTION...]
#
# Runs in new mount and process namespaces, with the programs below ROOT: a Debian release, or / for this machine.
set -euo pipefail
root=$1 python=$2 packages=$3 repository=$4
shift 4

mount --make-rprivate /
mount -t proc proc "$root/proc"
if [ "$root" != / ]; then
    for directory in dev sys; do mount --rbind "/$directory" "$root/$directory"; done
    mount -t tmpfs tmpfs "$root/run"
fi
mount -t tmpfs tmpfs "$root/mnt"
mkdir "$root/mnt/packages" "$root/mnt/checkout"
mount --bind "$packages" "$root/mnt/packages"
# Copy the checkout, so that edits during the run do not affect it.
tar -C "$repository" --exclude=./.git --exclude=./.venv --exclude=./.mypy_cache -cf - . | tar -C "$root/mnt/checkout" -xf -
mount -t tmpfs -o mode=1777 tmpfs "$root/tmp"

exec env -i HOME=/root LANG=C.UTF-8 PATH=/mnt/weave/bin:/usr/sbin:/usr/bin:/sbin:/bin PYTHONDONTWRITEBYTECODE=1 \
    chroot "$root" bash -euo pipefail -c '
cd /mnt/checkout
"$1" -m venv /mnt/weave
shift
python -m pip install --quiet --disable-pip-version-check --no-index --find-links /mnt/packages "weave-cli[dev]"
exec python -m pytest -q -p no:cacheprovider "$@" tests/unit tests/surface
' - "$python" "$@"
