# SPDX-License-Identifier: Apache-2.0
"""Where Tests/System/Brokers/run installs the versions that are newer than Debian's."""

from harness import TOP

CONDA_PREFIX = TOP / ".build/brokers-conda"
