#!/bin/bash
# Runs shellcheck on shell scripts, ruff on Python files, and mypy on those that are not tests. It skips the files in *-exempt.txt.
set -euo pipefail
cd "$(dirname "$0")/.."
tools=${XDG_CACHE_HOME:-$HOME/.cache}/hotspare/python
"$tools/bin/pip" --version >/dev/null 2>&1 || python3 -m venv --clear "$tools"
"$tools/bin/pip" install -q --disable-pip-version-check ruff==0.17.8 mypy==2.5.0

# A tarball has no repository. To an empty one, all files are untracked.
if [ ! -e .git ]; then
    git init -q --bare target/lint.git
    export GIT_DIR=target/lint.git GIT_WORK_TREE=.
fi

# An assignment, because a failure inside a process substitution would go unnoticed.
listed=$(git ls-files -co --exclude-standard '*.py' && git grep -l --untracked '^#!/usr/bin/env python3')
mapfile -t files < <(sort -u <<<"$listed" | grep -vxFf vm-tests/lint-exempt.txt -f <(git ls-files --deleted))
mapfile -t sources < <(printf '%s\n' "${files[@]}" | grep -vE '^vm-tests/(scenarios|nixos|bench)/|/test_[^/]*$|^$')
[ ${#files[@]} = 0 ] || "$tools/bin/ruff" check "${files[@]}"
[ ${#sources[@]} = 0 ] || "$tools/bin/mypy" "${sources[@]}"

listed=$(git ls-files -co --exclude-standard '*.sh' && git grep -nE --untracked '^#!.*[/ ](ba)?sh\b' | sed -n 's/:1:#!.*//p')
mapfile -t scripts < <(sort -u <<<"$listed" | grep -vxFf vm-tests/shellcheck-exempt.txt -f <(git ls-files --deleted))
shellcheck "${scripts[@]}"
