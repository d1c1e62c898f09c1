#!/usr/bin/env bash
# Applies the fixes of rustfmt and Clippy, and rewrites the reference pages and recorded outputs
# that are generated from the code. Review the result.
set -euo pipefail
cd "$(dirname "$0")/.."

cargo clippy --all-targets --fix --allow-dirty --allow-staged --quiet
cargo fmt --all
TUMEN_BLESS=1 cargo test --quiet --lib
