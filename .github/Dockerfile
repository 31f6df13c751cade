# The container image of a release: docker buildx build -f .github/Dockerfile target/release-files
FROM scratch
ARG TARGETARCH
# Artifacts of a workflow lose their executable bit.
COPY --chmod=755 kitc-linux-${TARGETARCH} /usr/local/bin/kitc
ENTRYPOINT ["/usr/local/bin/kitc"]
