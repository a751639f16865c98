# Build from the root of the repository: docker build -f deploy/Dockerfile -t althing:0.2.0 .
ARG NODE_IMAGE=node:26-bookworm-slim

FROM ${NODE_IMAGE} AS build
WORKDIR /src
COPY . .
RUN npm ci && mkdir /package && npm pack --pack-destination /package

FROM ${NODE_IMAGE}
# tini: a node that cannot continue ends itself with SIGKILL, which the kernel ignores for process 1.
# bubblewrap: the sandbox of jobs. ca-certificates: for programs that jobs start.
RUN apt-get update \
  && apt-get install -y --no-install-recommends bubblewrap ca-certificates tini \
  && rm -rf /var/lib/apt/lists/* \
  && groupadd --gid 10001 althing \
  && useradd --uid 10001 --gid 10001 --home-dir /var/lib/althing --shell /usr/sbin/nologin althing \
  && install -d -o althing -g althing -m 0700 /var/lib/althing
# The providers of AWS credentials let backups use the role of the pod or the instance.
RUN --mount=from=build,source=/package,target=/package --mount=type=cache,target=/var/cache/npm \
  npm install --global --ignore-scripts --cache /var/cache/npm /package/althing-*.tgz \
    @aws-sdk/credential-providers@3.1194.0

ENV ALTHING_DIR=/var/lib/althing/data
# Numeric, so that Kubernetes can verify runAsNonRoot.
USER 10001:10001
WORKDIR /var/lib/althing
VOLUME /var/lib/althing
EXPOSE 7400 7401
ENTRYPOINT ["tini", "--", "althing"]
CMD ["node"]
