# SPDX-License-Identifier: Apache-2.0
"""Data of the features that `compat.fixture` predates. Each module writes one archive with a release's programs."""
