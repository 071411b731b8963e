# SPDX-License-Identifier: Apache-2.0
"""Each module writes one archive of data with the programs and clients of a release."""
