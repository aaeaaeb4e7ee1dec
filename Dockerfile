# docker build -t karst .          See docs/deploy/containers.md.
FROM node:24-bookworm AS build
RUN apt-get update && apt-get install -y --no-install-recommends librocksdb-dev libnghttp2-dev libzstd-dev g++ make python3 dpkg-dev
WORKDIR /src
COPY . .
RUN npm run pack:deb -- /out

# Only compose.yaml's optional TiDB service builds the next two stages.
FROM golang:1.26-bookworm AS tidb-build
WORKDIR /src
COPY packaging/tidb .
RUN go build -tags=codes -o /out/tidb-server github.com/pingcap/tidb/cmd/tidb-server

FROM debian:bookworm-slim AS tidb
COPY --from=tidb-build /out/tidb-server /usr/local/bin/
USER 65534:65534
WORKDIR /tmp
ENTRYPOINT ["tidb-server"]

FROM debian:bookworm-slim AS karst
# The package generates a cluster secret, which must not be shared by everyone who has the image.
RUN --mount=from=build,source=/out,target=/out \
    useradd --uid 10001 --user-group --home-dir /var/lib/karst --shell /usr/sbin/nologin karst \
    && apt-get update && apt-get install -y --no-install-recommends curl /out/karst_*.deb \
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
