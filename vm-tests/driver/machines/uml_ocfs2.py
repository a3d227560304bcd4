"""OCFS2 as modules for the existing user-mode Linux. They build much faster than another kernel."""

from __future__ import annotations

from pathlib import Path

import cluster
import uml
from layers import cached_layer
from machine import Log
from nspawn import sh

# OCFS2 needs two options that the kernel lacks. QUOTA_TREE can be a module. LEGACY_DIRECT_IO cannot, so files refuse O_DIRECT.
BUILD = r"""
cd "$1"
archive=$2 kernel=$3 program=$4
mkdir -p source/extra upper/usr/lib
tar -xf "$archive" --strip-components=1 -C source --exclude='*/drivers/*.[ch]' --exclude='*/Documentation/devicetree' --exclude='*/boot/dts'
cp -a "$kernel/usr/lib/modules" upper/usr/lib
cd source
"$kernel/$program" --showconfig > .config
make -s ARCH=um olddefconfig modules_prepare
cp -r fs/ocfs2 fs/quota/quota_tree.[ch] extra
sed -i '/\.direct_IO\s*=/d' extra/ocfs2/aops.c
# o2net saves a function's address in sk_user_data, whose lowest bit is a flag. This kernel does not align its functions,
# so an odd address would send the first connection into an endless loop.
sed -i -e '/^static struct socket \*o2net_listen_sock;/a static void (*saved_ready)(struct sock *);' \
    -e 's/sock->sk->sk_user_data = sock->sk->sk_data_ready;/saved_ready = sock->sk->sk_data_ready;/' \
    -e 's/ready = \(sock->\)\?sk->sk_user_data;/ready = saved_ready;/' extra/ocfs2/cluster/tcp.c
echo 'obj-m := quota_tree.o ocfs2/' > extra/Kbuild
# The kernel's Module.symvers was not kept, so symbols are resolved only when a module is loaded.
make -s -j"$(nproc)" ARCH=um M=extra CONFIG_OCFS2_FS=m CONFIG_OCFS2_FS_O2CB=m KBUILD_MODPOST_WARN=1 modules
modules=$(echo ../upper/usr/lib/modules/*)
find extra -name '*.ko' -exec cp -t "$modules/kernel" {} +
depmod -b ../upper/usr "${modules##*/}"
"""


def modules(log: Log) -> Path:
    """Returns a layer with the modules, which belongs above that of the kernel."""
    kernel = cluster.uml_kernel(log)
    newer = f"{cluster.SUITE}-backports"
    source = cluster.debian(log, f"linux-source/{newer}", "the source of Linux", newer)
    archive = next(source.glob("usr/src/linux-source-*.tar.xz"))

    def build(scratch: str) -> None:
        sh("sh", "-ec", BUILD, "sh", scratch, str(archive), str(kernel), uml.PROGRAM)

    return cached_layer(log, f"{BUILD} {kernel.name}", "OCFS2 for user-mode Linux", build)
