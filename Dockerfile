# docker build -t karst .          See docs/deploy/containers.md.
FROM mambaorg/micromamba:2 AS micromamba

FROM debian:bookworm-slim AS build
RUN apt-get update && apt-get install -y --no-install-recommends ca-certificates binutils make python3
COPY --from=micromamba /bin/micromamba /usr/local/bin/
RUN micromamba create --yes --quiet --prefix /gcc --override-channels --channel conda-forge gxx=16
WORKDIR /src
# Each step copies only what it reads, so that an edit to anything else leaves it cached.
COPY packaging/runtime.txt packaging/
# The builds are pinned for x86-64. Another architecture gets the same versions of Node and RocksDB.
RUN if [ "$(uname -m)" = x86_64 ]; then pins='^\w.*'; else pins='^(nodejs|rocksdb)=[^=]+'; fi \
    && micromamba create --yes --quiet --prefix /runtime --override-channels --channel conda-forge $(grep -oE "$pins" packaging/runtime.txt)
ENV KARST_RUNTIME=/runtime PATH=$PATH:/runtime/bin:/gcc/bin
COPY package.json package-lock.json .npmrc binding.gyp ./
COPY scripts/bootstrap.mjs scripts/
COPY scripts/install scripts/install
COPY scripts/testing/native-inputs.mjs scripts/testing/shared-addon.mjs scripts/testing/shared-cache.mjs scripts/testing/
COPY native native
RUN node scripts/bootstrap.mjs --pinned --addon
COPY . .
RUN npm run pack:deb -- /out

# Only compose.yaml's optional TiDB service builds the next two stages.
FROM golang:1.27-bookworm AS tidb-build
WORKDIR /src
COPY packaging/tidb .
# The version is that of scripts/install/tidb.mjs.
RUN tidb=github.com/pingcap/tidb && commit=$(sed -nE 's|.*pingcap/tidb v\S+-(\w+).*|\1|p' go.mod | head -n 1) \
    && go build -tags=codes -o /out/tidb-server -ldflags "-X $tidb/pkg/parser/mysql.TiDBReleaseVersion=v8.5.0 \
    -X $tidb/pkg/util/versioninfo.TiDBGitHash=$commit -X $tidb/pkg/util/versioninfo.TiDBEdition=Community" $tidb/cmd/tidb-server

FROM debian:bookworm-slim AS tidb
COPY --from=tidb-build /out/tidb-server /usr/local/bin/
USER 65534:65534
WORKDIR /tmp
ENTRYPOINT ["tidb-server"]

FROM debian:bookworm-slim AS karst
# The package generates a cluster secret, which must not be shared by everyone who has the image.
RUN --mount=from=build,source=/out,target=/out \
    useradd --uid 10001 --user-group --home-dir /var/lib/karst --shell /usr/sbin/nologin karst \
    && apt-get update && apt-get install -y --no-install-recommends ca-certificates curl /out/karst_*.deb \
    && rm -rf /var/lib/apt/lists/* /etc/karst/cluster-secret \
    && install -d -m 700 -o karst -g karst /var/lib/karst/data /var/lib/karst/.karst
USER 10001:10001
ENV HOME=/var/lib/karst
WORKDIR /var/lib/karst
EXPOSE 2379 2380 20160-20192 21160-21192 22160-22191
HEALTHCHECK --interval=5s --timeout=3s --start-period=60s CMD curl -fsS -o /dev/null "${KARST_READY_URL:-http://$(hostname):20180/ready}"
# karst is process 1. On SIGTERM a node hands over the leaders of its stores before it exits.
STOPSIGNAL SIGTERM
ENTRYPOINT ["karst"]
CMD ["--help"]
