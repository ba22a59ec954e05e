name: Install micromamba
description: Puts micromamba on the PATH, for ci/tools/conda and ci/servers/cloud.

runs:
  using: composite
  steps:
    - uses: mamba-org/setup-micromamba@v3
      with:
        micromamba-version: 2.9.0-0
        init-shell: none
        post-cleanup: none
