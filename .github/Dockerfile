# The container image of a release: `.github/release image`.
ARG BASE=debian:13-slim
FROM $BASE
# kitc runs these programs. A mounted repository belongs to another user, which Git would refuse.
RUN apt-get update -q \
 && DEBIAN_FRONTEND=noninteractive apt-get install -qy --no-install-recommends ca-certificates curl docker-cli git incus-client openssh-client \
 && rm -rf /var/lib/apt/lists/* \
 && git config --system safe.directory /project
ARG TARGETARCH
COPY kitc-linux-${TARGETARCH} /usr/local/bin/kitc
WORKDIR /project
ENTRYPOINT ["/usr/local/bin/kitc"]
