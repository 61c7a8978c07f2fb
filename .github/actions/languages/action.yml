name: Languages
description: Installs the languages of the tests, of which Debian has only older releases.

runs:
  using: composite
  steps:
    - uses: mamba-org/setup-micromamba@v2
      with:
        micromamba-binary-path: /usr/local/bin/micromamba
        init-shell: none
    - shell: bash
      run: |
        micromamba create --yes --quiet --prefix /opt/languages --override-channels --channel conda-forge \
            "python=$(cat .python-version)" openjdk=25 maven=3.10 nodejs=26
        echo /opt/languages/bin >>"$GITHUB_PATH"
