# nyl with Git, for container jobs and for CI systems that run images.
FROM python:3.15-slim-bookworm@sha256:96599df822d0e1c6bb700014a05c7f3c8cabc6e0f7ff3c4f9f69cee033b4b5d9 AS build
WORKDIR /src
COPY . .
RUN python -m venv /opt/nyl \
    && /opt/nyl/bin/python -m pip install --no-cache-dir --no-deps --require-hashes --only-binary :all: -r requirements.lock \
    && /opt/nyl/bin/python -m pip install --no-cache-dir --no-deps --no-index --no-build-isolation . \
    && /opt/nyl/bin/python -m pip uninstall --yes pip setuptools

FROM python:3.15-slim-bookworm@sha256:96599df822d0e1c6bb700014a05c7f3c8cabc6e0f7ff3c4f9f69cee033b4b5d9
LABEL org.opencontainers.image.title="nyl" \
      org.opencontainers.image.description="A Git-native orchestrator" \
      org.opencontainers.image.licenses="Apache-2.0"
# Debian's security updates must get in, so the packages have no versions.
# hadolint ignore=DL3008
RUN apt-get update \
    && apt-get install -y --no-install-recommends ca-certificates git libnss-wrapper openssh-client \
    && rm -rf /var/lib/apt/lists/* \
    && useradd --uid 1001 --create-home nyl \
    && for program in scp sftp ssh-add ssh-keygen; do ln -s ssh "/usr/local/bin/$program"; done
COPY scripts/container-ssh /usr/local/bin/ssh
COPY --from=build /opt/nyl /opt/nyl
ENV PATH=/opt/nyl/bin:$PATH
# The user that owns the workspace on hosted runners. `docker run --user` can select any other.
USER 1001
WORKDIR /workspace
ENTRYPOINT ["nyl"]
