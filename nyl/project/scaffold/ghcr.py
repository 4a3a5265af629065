"""The login with which jobs use GitHub's container registry."""

from collections.abc import Mapping

LOGIN_STEP = """\
    - uses: docker/login-action@8aa5831fb8d48d8f76594c7ddde61ae58019f550 # v4.8.0
      with:
        registry: ghcr.io
        username: ${{ github.actor }}
        password: ${{ github.token }} # only jobs that deploy can push"""
"""A step of the setup action. It logs out when the job ends, and Buildah reads its credentials too."""
LOGIN_FIX = (
    "add the step `- {uses: docker/login-action@v4, with: {registry: ghcr.io, username: '${{ github.actor }}', "
    "password: '${{ github.token }}'}}` to that file, and run `nyl update github`"
)


def needs_ghcr_login(spec: Mapping[str, object]) -> bool:
    """Return whether an image is pushed to ghcr.io with the runner's credentials, which `registryAuth` replaces."""
    return str(spec.get("repository")).startswith("ghcr.io/") and not spec.get("registryAuth")
