# SPDX-License-Identifier: Apache-2.0

from ..Attacks.conftest import bed

__all__ = ["bed"]
