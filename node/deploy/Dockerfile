# A node of a Gear cluster. From the root of the repository:
#   docker build -f node/deploy/Dockerfile -t gear-node .
#   docker run --init --network host gear-node
# The image also has gear-mirror, for `gear-node apply` or for `--entrypoint gear-mirror`.
# A node does not wait for programs that jobs leave behind. With --init, Docker does, so that they do
# not stay as zombies.
FROM rust:1.100-bookworm AS build
WORKDIR /gear
COPY . .
RUN cargo build --locked --release --package gear-node --features server,s3,gcs,azure,iceberg,postgres \
    --bin gear-node --bin gear-mirror

# The binaries of jobs run in this image too. They must be linked against this C library, or
# statically.
FROM debian:bookworm-slim
# Checkpoint stores in a cloud need the certificates of public authorities. Jobs with Kerberos also
# need libgssapi-krb5-2, and those with the feature kafka-tls libssl3.
RUN apt-get update \
 && apt-get install --yes --no-install-recommends ca-certificates \
 && rm -rf /var/lib/apt/lists/*
RUN useradd --system --uid 7400 --home-dir /var/lib/gear gear \
 && install -d -o gear -g gear -m 700 /var/lib/gear
COPY --from=build /gear/target/release/gear-node /gear/target/release/gear-mirror /usr/local/bin/
USER 7400
WORKDIR /var/lib/gear
VOLUME /var/lib/gear
EXPOSE 7400/tcp 7400/udp 7480/tcp
ENV GEAR_NODE_DATA=/var/lib/gear
ENTRYPOINT ["/usr/local/bin/gear-node"]
CMD ["start"]
