"""Makes the two files from which a guest boots: Debian's kernel, and an initramfs with BusyBox and a few modules.

The packages are those that this machine's apt sources offer. They are unpacked into build/programs/kernel, and are not
installed. Remove build/programs/kernel.digest to get Debian's updates."""
import functools
import lzma
import pathlib
import re
import shutil
import subprocess

import programs

INIT = pathlib.Path(__file__).with_name("init.sh")
# The file systems load their checksum only when they are mounted, so it is not among their dependencies.
MODULES = ["crypto-crc32c", "virtio_pci", "virtio_blk", "virtio_net", "9pnet_virtio", "9p", "ext4", "xfs"]
XZ_MAGIC = b"\xfd7zXZ\x00"


def unpack_packages(folder):
    """Returns the folder with the files of the kernel and of BusyBox."""
    apt = [programs.ROOT / "scripts/private-apt.sh", folder / "apt", ""]
    subprocess.run([*apt, "apt-get", "update"], check=True)
    description = subprocess.check_output([*apt, "apt-cache", "show", "--no-all-versions", "linux-image-amd64"])
    kernel = re.search(rb"(?m)^Depends:.*?(linux-image-\S+)", description)[1]
    subprocess.run([*apt, "apt-get", "download", kernel, "busybox-static"], cwd=folder, check=True)
    for package in folder.glob("*.deb"):
        subprocess.run(["dpkg-deb", "--extract", package, folder / "unpacked"], check=True)
    return folder / "unpacked"


def modules_in_order(unpacked):
    """Returns the paths of MODULES and of the modules that they need, in the order in which they must be loaded."""
    (modules,) = unpacked.glob("**/lib/modules/*")
    base, version = modules.parents[2], modules.name
    subprocess.run(["/sbin/depmod", "--basedir", base, version], check=True)
    modprobe = ["/sbin/modprobe", "--dirname", base, "--set-version", version, "--config", "/dev/null"]
    commands = subprocess.check_output([*modprobe, "--show-depends", "--all", *MODULES], text=True)
    return [pathlib.Path(path) for path in dict.fromkeys(re.findall(r"(?m)^insmod (\S+)", commands))]


def write_initramfs(unpacked, tree, path):
    for name in "bin", "dev", "host", "modules":
        (tree / name).mkdir(parents=True)
    (busybox,) = unpacked.glob("**/bin/busybox")
    shutil.copy(busybox, tree / "bin")
    shutil.copy(INIT, tree / "init")
    for number, module in enumerate(modules_in_order(unpacked)):
        content = module.read_bytes()
        if module.suffix == ".xz":
            content = lzma.decompress(content)
        (tree / "modules" / ("%02d-%s" % (number, module.stem))).write_bytes(content)
    names = "".join("%s\n" % file.relative_to(tree) for file in sorted(tree.rglob("*")))
    path.write_bytes(subprocess.check_output([busybox, "cpio", "-o", "-H", "newc"], input=names.encode(), cwd=tree))


def write_kernel(unpacked, path):
    """Writes the kernel without its compression, if that is XZ. Under emulation, decompressing takes seconds in each
    boot."""
    (image,) = unpacked.glob("boot/vmlinuz-*")
    content = image.read_bytes()
    # The fields are setup_sects and payload_offset of the kernel's Documentation/arch/x86/boot.rst.
    start = (content[0x1F1] + 1) * 512 + int.from_bytes(content[0x248:0x24C], "little")
    if content.startswith(XZ_MAGIC, start):
        content = lzma.LZMADecompressor().decompress(content[start:])
    path.write_bytes(content)


def make(folder):
    shutil.rmtree(folder, ignore_errors=True)
    work = folder / "work"
    work.mkdir(parents=True)
    unpacked = unpack_packages(work)
    write_kernel(unpacked, folder / "kernel")
    write_initramfs(unpacked, work / "tree", folder / "initramfs")
    shutil.rmtree(work)


@functools.cache
def kernel_and_initramfs():
    """Returns their paths. Needs the archive of Debian the first time."""
    folder = programs.installed("kernel", [pathlib.Path(__file__), INIT], make)
    return folder / "kernel", folder / "initramfs"
