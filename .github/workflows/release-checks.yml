name: Release checks

on:
  schedule:
    - cron: "43 3 * * 1" # Every Monday
  workflow_dispatch:

permissions:
  contents: read

jobs:
  release:
    uses: ./.github/workflows/ci.yml
    with:
      stages: '["release-tests", "analysis", "benchmarks", "fuzzing"]'
