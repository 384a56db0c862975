# Installs the product on a Debian release and writes the disk: install.sh RELEASE WORK DISK native|foreign
#
# Runs in new mount, network and PID namespaces. WORK/packages has the wheels, busybox.tar and guest/. Changes
# go to an overlay, so the release is not modified. Docker runs here so that the slow machine does not have to
# build the images. It cannot run under user-mode emulation, so a foreign disk has only /var/cache/busybox.tar.
set -euo pipefail
release=$1 work=$2 disk=$3 processor=$4
root=$work/root

mount --make-rprivate /
mkdir -p "$work"/{changes,overlay,docker,root}
mount -t overlay overlay -o "lowerdir=$release,upperdir=$work/changes,workdir=$work/overlay" "$root"
mkdir -p "$root/var/lib/docker"
mount --bind "$work/docker" "$root/var/lib/docker" # overlay2 cannot sit on an overlay
mount -t proc proc "$root/proc"
for directory in dev sys; do mount --rbind "/$directory" "$root/$directory"; done
for directory in run tmp; do mount -t tmpfs tmpfs "$root/$directory"; done
mkdir "$root/run/packages" "$root/run/outside"
mount --bind "$work/packages" "$root/run/packages"
ip link set lo up

# Uses pivot_root, because Docker cannot unpack images in a chroot.
unshare --mount env -i HOME=/root PATH=/opt/weave/bin:/usr/sbin:/usr/bin:/sbin:/bin bash -euo pipefail -c '
cd "$1"
pivot_root . run/outside
umount -l /run/outside

cp -r run/packages/guest /usr/local/lib/machine
mv /usr/local/lib/machine/agent.service /etc/systemd/system/
tr -d - </proc/sys/kernel/random/uuid >/etc/machine-id # without one systemd would enable every service
rm -f /etc/hostname /etc/resolv.conf
echo 127.0.0.1 localhost >/etc/hosts
mkdir -p /usr/lib/modules
# Firewalls and NetworkManager are installed but disabled. ip= on the kernel command line configures the
# network.
systemctl --quiet disable firewalld ufw nftables NetworkManager
systemctl --quiet enable agent systemd-networkd systemd-network-generator docker

python3 -m venv /opt/weave
pip install --quiet --disable-pip-version-check --no-index --find-links /run/packages weave-cli
python3 /run/packages/whole_seconds.py /opt /usr

[ "$2" = native ] || exec cp /run/packages/busybox.tar /var/cache/
dockerd --bridge=none --iptables=false --storage-driver=overlay2 >/run/dockerd.log 2>&1 &
answers() { docker version >/dev/null 2>&1; }
for attempt in {1..300}; do answers && break || sleep 0.1; done
answers || { tail -n 30 /run/dockerd.log >&2; exit 1; }
docker import --change "CMD [\"sh\"]" /run/packages/busybox.tar busybox:latest >/dev/null
weave setup
kill $(cat /run/docker.pid)
wait
rm -f /etc/docker/key.json /var/lib/docker/engine-id
' - "$root" "$processor"

for directory in proc dev sys run tmp; do umount --lazy "$root/$directory"; done
policy=/etc/selinux/default
if [ -e "$root$policy" ]; then
    echo '{"selinux-enabled": true}' >"$root/etc/docker/daemon.json"
    chroot "$root" setfiles -mF "$policy/contexts/files/file_contexts" / /var/lib/docker # does not follow mounts
fi
mkfs.ext4 -q -d "$root" "$disk" 8G
