"""Creates authorities and certificates with the program openssl."""
import os
import subprocess


def openssl(*words):
    done = subprocess.run(["openssl", *words], capture_output=True, text=True)
    if done.returncode != 0:
        raise RuntimeError(done.stderr)


def authority(path, name):
    openssl(
        "req",
        "-x509",
        "-addext",
        "keyUsage=critical,keyCertSign,cRLSign",  # Python 3.13 requires it.
        "-newkey",
        "ec",
        "-pkeyopt",
        "ec_paramgen_curve:prime256v1",
        "-nodes",
        "-days",
        "2",
        "-subj",
        "/CN=" + name,
        "-keyout",
        path + ".key",
        "-out",
        path + ".pem",
    )


def certificate(path, authority_path, serial, name="tidemark", alternatives=None):
    """Creates a key and a certificate for a name, and replaces the files atomically. `alternatives` is "" for no
    alternative name."""
    new = path + ".new"
    openssl(
        "req",
        "-newkey",
        "ec",
        "-pkeyopt",
        "ec_paramgen_curve:prime256v1",
        "-nodes",
        "-subj",
        "/CN=" + name,
        "-keyout",
        new + ".key",
        "-out",
        new + ".csr",
    )
    with open(new + ".ext", "w") as f:
        f.write("extendedKeyUsage=serverAuth,clientAuth\n")
        if alternatives != "":
            f.write("subjectAltName=%s\n" % (alternatives or "DNS:" + name))
    openssl(
        "x509",
        "-req",
        "-in",
        new + ".csr",
        "-CA",
        authority_path + ".pem",
        "-CAkey",
        authority_path + ".key",
        "-set_serial",
        str(serial),
        "-days",
        "2",
        "-extfile",
        new + ".ext",
        "-out",
        new + ".pem",
    )
    os.replace(new + ".key", path + ".key")
    os.replace(new + ".pem", path + ".pem")
