# Builds three images: `docker build --target node .`, which is the default, `--target operator` and `--target kubeadm`.
# `make dist` builds the same targets without a Docker engine or a registry, with prebuilt binaries in place of the
# stage "build". The targets may use only the instructions that hack/scratch-image.sh knows.
#
# Set the labels with: --build-arg VERSION=0.13.0 --build-arg REVISION=$(git rev-parse HEAD)
FROM docker.io/library/rust:1.100.1 AS build
WORKDIR /src
COPY . .
# The images have no C library, so the programs are static. --target keeps that flag away from procedural macros. The
# node of `make dist` is faster still: it is also compiled with a recorded profile.
ENV RUSTFLAGS="-C target-feature=+crt-static" CARGO_INCREMENTAL=0
RUN hack/auditable.sh build --locked --target host-tuple --profile dist -p raftery-node \
 && hack/auditable.sh build --locked --target host-tuple --release -p raftery-operator -p raftery-cli \
 && mkdir -p /out/data \
 && cp LICENSE /out/ \
 && hack/licenses.sh /out/licenses \
 && hack/public-cas.sh /out/ca-certificates.crt \
 && strip -o /out/raftery-node target/*/dist/raftery-node \
 && strip -o /out/raftery-operator target/*/release/raftery-operator \
 && strip -o /out/raftery target/*/release/raftery \
 && chmod -R u=rwX,go=rX /out

FROM scratch AS operator
ARG VERSION=unknown
ARG REVISION=unknown
LABEL org.opencontainers.image.title="raftery-operator" \
      org.opencontainers.image.description="Kubernetes operator for RaftCluster resources" \
      org.opencontainers.image.version="$VERSION" \
      org.opencontainers.image.revision="$REVISION" \
      org.opencontainers.image.licenses="Apache-2.0"
COPY --from=build /out/LICENSE /LICENSE
COPY --from=build /out/licenses /licenses
COPY --from=build --chmod=0755 /out/raftery-operator /raftery-operator
USER 65532:65532
ENTRYPOINT ["/raftery-operator"]

# kubeadm's static pod runs the command `etcd`, and only root can read its keys and its data directory. kubeadm also
# reads the tag as a version of etcd; see release_image in hack/release.sh.
FROM scratch AS kubeadm
ARG VERSION=unknown
ARG REVISION=unknown
LABEL org.opencontainers.image.title="raftery-kubeadm" \
      org.opencontainers.image.description="Raftery in place of etcd in a control plane of kubeadm" \
      org.opencontainers.image.version="$VERSION" \
      org.opencontainers.image.revision="$REVISION" \
      org.opencontainers.image.licenses="Apache-2.0"
COPY --from=build /out/LICENSE /LICENSE
COPY --from=build /out/licenses /licenses
COPY --from=build --chmod=0755 /out/raftery-node /usr/local/bin/etcd
COPY --from=build --chmod=0755 /out/raftery /usr/local/bin/raftery
COPY --from=build /out/ca-certificates.crt /etc/ssl/certs/ca-certificates.crt
ENV PATH=/usr/local/bin
# Raftery cannot join members of etcd, so changing the image on one host after another would cost the quorum.
ENV ETCD_IMPORT_IN_PLACE=false
USER 0:0
EXPOSE 2379 2380
CMD ["etcd"]

FROM scratch AS node
ARG VERSION=unknown
ARG REVISION=unknown
LABEL org.opencontainers.image.title="raftery-node" \
      org.opencontainers.image.description="Member of an etcd-compatible Raft cluster" \
      org.opencontainers.image.version="$VERSION" \
      org.opencontainers.image.revision="$REVISION" \
      org.opencontainers.image.licenses="Apache-2.0"
COPY --from=build /out/LICENSE /LICENSE
COPY --from=build /out/licenses /licenses
COPY --from=build --chmod=0755 /out/raftery-node /raftery-node
# The pod of a backup runs this program, and trusts these CAs.
COPY --from=build --chmod=0755 /out/raftery /raftery
# BuildKit applies --chmod and --chown also to the parents that it creates. So the certificates have no --chmod, which
# would close /etc, and /var/lib is created for root first.
COPY --from=build /out/ca-certificates.crt /etc/ssl/certs/ca-certificates.crt
COPY --from=build /out/data /var/lib
COPY --from=build --chown=65532:65532 /out/data /var/lib/raftery
USER 65532:65532
# The ports that the operator configures: clients, peers, probes, administration and metrics.
EXPOSE 2379 2380 2381 2382 2383
VOLUME /var/lib/raftery
# The default data directory is relative.
WORKDIR /var/lib/raftery
ENTRYPOINT ["/raftery-node"]
