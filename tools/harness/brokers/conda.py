# SPDX-License-Identifier: Apache-2.0
"""Where tools/pytest installs the versions that are newer than Debian's."""

from harness import TOP

CONDA_PREFIX = TOP / ".build/brokers-conda"
