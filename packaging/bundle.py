"""Makes an OCI image and an archive from the Debian package and the shared libraries that the program needs.

    bundle.py PACKAGE.deb LAUNCHER OUT [SYSROOT]

Writes the image and the archive that scripts/package.sh lists, and OUT/image, the same root file system for the
Dockerfile. The libraries are those of this machine, or those of a sysroot of scripts/get-arm64-sysroot.sh.
All files get the time SOURCE_DATE_EPOCH, so the same commit gives the same bytes on the same version of Debian.
"""
import gzip
import hashlib
import io
import json
import os
import pathlib
import re
import shutil
import subprocess
import sys
import tarfile
import tempfile
import time

import licenses

SECONDS = int(os.environ.get("SOURCE_DATE_EPOCH", "0"))
# Instructions of the last stage of the Dockerfile, which are the settings of the image.
SETTINGS = dict(
    line.split(" ", 1)
    for line in pathlib.Path(__file__).parents[1].joinpath("Dockerfile").read_text(encoding="ascii").splitlines()
    if line and line[0] != "#"
)
USER = int(SETTINGS["USER"].split(":")[0])
DATA = json.loads(SETTINGS["VOLUME"])[0][1:]
ZONES = pathlib.Path("/usr/share/zoneinfo")  # For templates of LogQL.
IMAGE_FILES = {
    "etc/passwd": "root:x:0:0::/:/sbin/nologin\ntidemark:x:%d:%d::/%s:/sbin/nologin\n" % (USER, USER, DATA),
    "etc/group": "root:x:0:\ntidemark:x:%d:\n" % USER,
    "etc/nsswitch.conf": "passwd: files\ngroup: files\nhosts: files dns\n",
}


def output(*words):
    return subprocess.run(words, check=True, stdout=subprocess.PIPE, text=True).stdout


def shared_libraries(program, sysroot):
    """Returns the paths of the dynamic loader and of all libraries that it loads for the program."""
    if sysroot:
        lines = output(sysroot + "/run", "-E", "LD_TRACE_LOADED_OBJECTS=1", program)
    else:
        # The loader's cache may prefer the libraries of a compiler that is not Debian's.
        lines = output("env", "LD_LIBRARY_PATH=/lib/" + output("cc", "-print-multiarch").strip(), "ldd", program)
    if "not found" in lines:
        sys.exit("bundle: a library is missing:\n" + lines)
    return sorted({sysroot + path for path in re.findall(r"(?:=> |^\s+)(/\S+)", lines, re.M)})


def copy_licences(package, files, sysroot, target):
    """Copies the licences and the list of components from the package, and adds those of the bundled files."""
    target.mkdir(parents=True, exist_ok=True)
    for pattern in "copyright*", "packages.*":
        for file in (package / "usr/share/doc/tidemark").glob(pattern):
            shutil.copy(file, target)
    (target / "packages.bundled").write_text(licenses.records(files, sysroot), encoding="utf-8")
    text = licenses.notice("This package contains files of these Debian source packages.", files, sysroot)
    (target / "copyright.bundled").write_text(text, encoding="utf-8")


def copy(source, target):
    """Copies a file. If it is a link, copies the file that it leads to."""
    target.parent.mkdir(parents=True, exist_ok=True)
    shutil.copy(source, target)


def tar(root, prefix=""):
    """Returns a tar file of the directory. Only the data directory does not belong to root."""
    out = io.BytesIO()
    with tarfile.open(fileobj=out, mode="w", format=tarfile.GNU_FORMAT) as archive:
        for path in sorted(root.rglob("*")):
            name = path.relative_to(root).as_posix()
            info = archive.gettarinfo(path, prefix + name)
            info.mtime, info.uname, info.gname = SECONDS, "", ""
            info.uid = info.gid = USER if name == DATA else 0
            info.mode = 0o755 if info.mode & 0o100 else 0o644
            archive.addfile(info, io.BytesIO(path.read_bytes()) if info.isreg() else None)
    return out.getvalue()


def make_image_root(package, sysroot, root):
    program = package / "usr/bin/tidemark"
    libraries = shared_libraries(program, sysroot)
    copy(program, root / "usr/bin/tidemark")
    zones = [str(path) for path in sorted(ZONES.glob("[A-Z]*")) + sorted(ZONES.glob("[A-Z]*/**/*")) if path.is_file()]
    for file in ["/etc/ssl/certs/ca-certificates.crt", *zones, *libraries]:
        copy(file, root / file.removeprefix(sysroot)[1:])
    # The file with the certificates is generated, and so of no package.
    copy_licences(
        package, ["/usr/sbin/update-ca-certificates", zones[0], *libraries], sysroot, root / "usr/share/doc/tidemark"
    )
    # Here the scanners of registries find the components, as in a distroless image.
    documents = root / "usr/share/doc/tidemark"
    copy(documents / "packages.os-release", root / "etc/os-release")
    for kind in "linked", "bundled":
        copy(documents / ("packages." + kind), root / "var/lib/dpkg/status.d" / kind)
    for name, text in IMAGE_FILES.items():
        (root / name).write_text(text, encoding="ascii")
    (root / DATA).mkdir(parents=True)
    if os.geteuid() == 0:
        os.chown(root / DATA, USER, USER)  # For the Dockerfile. In a tar file, tar() sets it.


def make_image_layout(layer, version, revision, architecture, layout):
    """Writes an OCI image with one layer. Its file manifest.json is for `docker load` before version 25."""
    date = time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime(SECONDS))

    def blob(kind, data):
        digest = hashlib.sha256(data).hexdigest()
        (layout / "blobs/sha256" / digest).write_bytes(data)
        return {"mediaType": "application/vnd.oci.image." + kind, "digest": "sha256:" + digest, "size": len(data)}

    (layout / "blobs/sha256").mkdir(parents=True)
    layers = [blob("layer.v1.tar+gzip", gzip.compress(layer, 6, mtime=0))]
    config = blob(
        "config.v1+json",
        json.dumps(
            {
                "created": date,
                "architecture": architecture,
                "os": "linux",
                "config": {
                    "User": SETTINGS["USER"],
                    "Entrypoint": json.loads(SETTINGS["ENTRYPOINT"]),
                    "Cmd": json.loads(SETTINGS["CMD"]),
                    "Env": SETTINGS["ENV"].split(),
                    "ExposedPorts": {SETTINGS["EXPOSE"]: {}},
                    "Volumes": {"/" + DATA: {}},
                    "Labels": {
                        "org.opencontainers.image.title": "Tidemark",
                        "org.opencontainers.image.version": version,
                        "org.opencontainers.image.revision": revision,
                        "org.opencontainers.image.licenses": "Apache-2.0",
                    },
                },
                "rootfs": {"type": "layers", "diff_ids": ["sha256:" + hashlib.sha256(layer).hexdigest()]},
            }
        ).encode(),
    )
    manifest = blob(
        "manifest.v1+json",
        json.dumps(
            {
                "schemaVersion": 2,
                "mediaType": "application/vnd.oci.image.manifest.v1+json",
                "config": config,
                "layers": layers,
            }
        ).encode(),
    )
    reference = "tidemark:" + version
    # Podman takes this as the whole name, not as the tag.
    manifest["annotations"] = {"org.opencontainers.image.ref.name": reference}
    index = {"schemaVersion": 2, "mediaType": "application/vnd.oci.image.index.v1+json", "manifests": [manifest]}
    docker = [
        {
            "Config": "blobs/sha256/" + config["digest"][7:],
            "RepoTags": [reference],
            "Layers": ["blobs/sha256/" + layers[0]["digest"][7:]],
        }
    ]
    for name, content in (
        ("oci-layout", {"imageLayoutVersion": "1.0.0"}),
        ("index.json", index),
        ("manifest.json", docker),
    ):
        (layout / name).write_text(json.dumps(content), encoding="ascii")


def make_archive_root(package, launcher, sysroot, root):
    program = package / "usr/bin/tidemark"
    libraries = shared_libraries(program, sysroot)
    copy(launcher, root / "bin/tidemark")
    copy(program, root / "lib/tidemark/tidemark")
    for library in libraries:
        copy(library, root / "lib/tidemark" / os.path.basename(library))
        if os.path.basename(library).startswith("ld-linux"):
            (root / "lib/tidemark/loader").mkdir()
            (root / "lib/tidemark/loader/tidemark").symlink_to("../" + os.path.basename(library))
    shutil.copytree(package / "usr/share", root / "share")
    copy_licences(package, libraries, sysroot, root / "share/doc/tidemark")


def main():
    deb, launcher, out, sysroot = sys.argv[1], sys.argv[2], pathlib.Path(sys.argv[3]), "".join(sys.argv[4:])
    architecture = output("dpkg-deb", "--field", deb, "Architecture").strip()
    image_root = out / "image"
    shutil.rmtree(image_root, ignore_errors=True)
    with tempfile.TemporaryDirectory() as name:
        package, layout, archive = (pathlib.Path(name) / part for part in ("package", "layout", "archive"))
        subprocess.run(["dpkg-deb", "-x", deb, package], check=True)
        about = output(sysroot + "/run" if sysroot else "env", package / "usr/bin/tidemark", "--version")
        version, revision = re.match(r"tidemark (\S+) \(commit ([^,]+),", about).groups()
        make_image_root(package, sysroot, image_root)
        make_image_layout(tar(image_root), version, revision, architecture, layout)
        (
            out / ("tidemark-%s-image%s.tar" % (version, "" if architecture == "amd64" else "-" + architecture))
        ).write_bytes(tar(layout))
        make_archive_root(package, launcher, sysroot, archive)
        (out / ("tidemark-%s-linux-%s.tar.gz" % (version, architecture))).write_bytes(
            gzip.compress(tar(archive, "tidemark-%s/" % version), 6, mtime=0)
        )


if __name__ == "__main__":
    main()
