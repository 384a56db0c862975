# Makes a real systemd the first process of a lab host: systemd_boot.sh NAME VARIABLES OPTIONS LOG
#
# In process, mount and control group namespaces of its own inside those of the host; the groups are called NAME.
# VARIABLES and OPTIONS are those of dockerd, separated by spaces. It appends to LOG, which outlasts a power cut.
# Prints "ready PID", as the host sees it, and executes systemd with only Debian's Docker and journal units.
# The machine's other units would mount, clean and configure what all lab hosts share, such as /tmp, /dev and
# sysctls. For the same reason /dev is private and sysctls are read-only.
set -euo pipefail
name=$1 variables=$2 options=$3 log=$4
vendor=/usr/lib/systemd/system
disk=/var/lib/lab-systemd
generic=(
    {basic,final,local-fs,multi-user,network,network-online,paths,shutdown,slices,sockets,sysinit,timers,umount}.target
    systemd-journald{.service,.socket,-dev-log.socket}
)
if [ ! -e /run/docker/plugins ] || [ "$(stat -f -c %T /tmp)" != tmpfs ]; then
    echo "$0: this is no lab host" >&2
    exit 1
fi

if [ ! -e "$disk/units" ]; then
    mkdir -p "$disk"/{units.new/sysinit.target.wants,empty}
    for unit in "${generic[@]}"; do cp "$vendor/$unit" "$disk/units.new/"; done
    ln -s ../systemd-journald.service "$disk/units.new/sysinit.target.wants/"
    dockerd=$(command -v dockerd)
    units=$vendor
    for unpacked in "${dockerd%/usr/sbin/dockerd}"{/usr,}/lib/systemd/system; do
        if [ -e "$unpacked/docker.service" ]; then units=$unpacked; fi
    done
    for unit in docker.service docker.socket containerd.service; do
        sed -E "s#/usr/s?bin/dockerd#$dockerd#; s#/usr/bin/containerd#$(command -v containerd)#" \
            "$units/$unit" >"$disk/units.new/$unit"
    done
    # The limits of containers from Docker 29 on, as far as this machine allows them.
    hard=$(($(ulimit -Hn) < 524288 ? $(ulimit -Hn) : 524288))
    sed -i -E "s#^ExecStart=[^ ]+#Environment=$variables\n& --default-ulimit=nofile=1024:$hard $options#" \
        "$disk/units.new/docker.service"
    printf '[Service]\nStandardOutput=append:%s\n' "$log" >>"$disk/units.new/docker.service"
    rm -rf /etc/systemd/system
    mkdir -p /etc/systemd/system
    printf '[Journal]\nStorage=volatile\n' >/etc/systemd/journald.conf
    printf '[Manager]\nDefaultEnvironment="PATH=%s"\n' "$PATH" >/etc/systemd/system.conf
    mv "$disk/units.new" "$disk/units"
fi

# The service containerd keeps the images of the one that dockerd started before.
mkdir -p /var/lib/containerd
mount --bind /var/lib/docker/containerd/daemon /var/lib/containerd

export cgroups=$(stat -f -c %T /sys/fs/cgroup)
if [ "$cgroups" = cgroup2fs ]; then trees=(/sys/fs/cgroup/); else trees=(/sys/fs/cgroup/*/); fi
for tree in "${trees[@]}"; do
    mkdir -p "$tree$name"
    for file in cpuset.cpus cpuset.mems; do
        if [ -e "$tree$file" ]; then cat "$tree$file" >"$tree$name/$file"; fi
    done
    echo $$ >"$tree$name/cgroup.procs"
done

export vendor disk
exec unshare --mount --cgroup --pid --fork --kill-child=KILL bash -euo pipefail -c '
read -r pid _ </proc/self/stat # /proc is still that of the host
mount --make-rprivate /
mount --bind "$disk/units" "$vendor"
mount --bind "$disk/empty" /usr/lib/systemd/system-generators
mount --bind "$disk/empty" /usr/lib/systemd/system-environment-generators

mount -t proc proc /proc
for shared in fs kernel vm; do
    mount --bind /proc/sys/$shared /proc/sys/$shared
    mount -o remount,bind,ro /proc/sys/$shared
done
trees=$(ls /sys/fs/cgroup)
mount -t tmpfs -o mode=755 tmpfs /sys/fs/cgroup
if [ "$cgroups" = cgroup2fs ]; then
    mount -t cgroup2 cgroup2 /sys/fs/cgroup
else
    for tree in $trees; do
        mkdir "/sys/fs/cgroup/$tree"
        case $tree in
        unified) mount -t cgroup2 cgroup2 "/sys/fs/cgroup/$tree" ;;
        systemd) mount -t cgroup -o none,name=systemd cgroup "/sys/fs/cgroup/$tree" ;;
        *) mount -t cgroup -o "$tree" cgroup "/sys/fs/cgroup/$tree" ;;
        esac
    done
fi

mkdir /run/lab-dev
mount -t tmpfs -o mode=755 tmpfs /run/lab-dev
mkdir /run/lab-dev/{pts,shm,net}
cp -a /dev/{null,zero,full,random,urandom,tty} /run/lab-dev/
cp -a /dev/net/tun /run/lab-dev/net/
ln -s pts/ptmx /run/lab-dev/ptmx
ln -s /proc/self/fd /run/lab-dev/fd
mount -t devpts -o newinstance,ptmxmode=666,mode=620 devpts /run/lab-dev/pts
mount -t tmpfs tmpfs /run/lab-dev/shm
mount --move /run/lab-dev /dev
mount -t tmpfs tmpfs /var/log
mount --make-rshared /

echo "ready $pid"
exec env -i container=lab PATH="$PATH" /lib/systemd/systemd --unit=multi-user.target --log-target=journal \
    --show-status=no </dev/null >/dev/null 2>&1
'
