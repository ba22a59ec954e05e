# Runs ./test full, which adds the repeats, soaks, rolling upgrade and server versions that CI leaves out.
name: Nightly

on:
  schedule:
    - cron: "23 1 * * *"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  full:
    uses: ./.github/workflows/tests.yml
    with:
      full: true
