# Builds the image from the sources: docker build -t tidemark .
# scripts/package.sh makes the same image without Docker, and reads the settings below.
FROM debian:12 AS build
# It installs the compiler, CMake, Python and Node.js, which are newer than those of Debian.
COPY --from=mambaorg/micromamba:2 /bin/micromamba /usr/bin
COPY . /src
RUN /src/scripts/package.sh

FROM scratch
COPY --from=build /src/build/packages/image /
# Only the volume can be written. Backups and restores need temporary files. Nothing reaches the loopback of a container, so
# its published ports decide who is served.
ENV PATH=/usr/bin TMPDIR=/var/lib/tidemark TIDEMARK_LISTEN=:9009
# "nonroot" in many images. The Helm chart uses the same number.
USER 65532:65532
EXPOSE 9009/tcp
VOLUME ["/var/lib/tidemark"]
ENTRYPOINT ["/usr/bin/tidemark"]
CMD ["run", "--data-dir", "/var/lib/tidemark"]
