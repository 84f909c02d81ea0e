# shellcheck shell=sh disable=SC2034
# The two versions that the tests package from one build: that of the source, and a future one with the next feature
# level. Sourced from the top of the repository.
first=$(sed -n '/^\[workspace.package\]/,/^\[/s/^version = "\(.*\)"/\1/p' Cargo.toml)
first_level=$(sed -n 's/^.*const FEATURE_LEVEL: u32 = \([0-9]*\);$/\1/p' src/shared/base/version.rs)
: "${first:?not found in Cargo.toml}" "${first_level:?not found in src/shared/base/version.rs}"
second=99.0.0
second_level=$((first_level + 1))
