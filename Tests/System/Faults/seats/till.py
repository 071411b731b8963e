# SPDX-License-Identifier: Apache-2.0
"""A till that sells with the Python client and the code of the manual's recipe."""

import re
from collections.abc import Callable
from contextlib import AbstractContextManager
from typing import Any

from harness import TOP
from holdfast import OutcomeUnknown, Site, SoldOut, Unreachable

from .checker import Outcome, Sale


def load_recipe() -> dict[str, Any]:
    page = (TOP / "Sources/Documentation/Applications/Selling.md").read_text()
    [code] = re.findall(r"<!-- file: seats.py -->\n```python\n(.*?)```", page, re.DOTALL)
    names: dict[str, Any] = {}
    exec(code, names)
    return names


RECIPE = load_recipe()


class Till:
    def __init__(self, name: str, show: str, site: Site, host: Callable[[], AbstractContextManager[None]]) -> None:
        self.sales: dict[str, Sale] = {}
        self._name, self._show, self._site, self._host = name, show, site, host
        self._unknown: dict[str, OutcomeUnknown] = {}

    def sell(self, seat: str) -> None:
        """Try to sell a seat, or repeat the attempt if it has no final outcome yet."""
        if seat in self.sales and self.sales[seat].outcome != "unknown":
            return
        name = f"{self._name}/{seat}"
        outcome: Outcome = "unknown"
        try:
            with self._host():
                if seat in self._unknown:
                    self._site.retry(self._unknown[seat])
                else:
                    RECIPE["sell_seat"](self._site, self._show, seat, name)
            outcome = "sold"
        except SoldOut:
            outcome = "refused"
        except OutcomeUnknown as error:
            self._unknown[seat] = error
        except Unreachable as error:
            print(f"{name} will be repeated: {error}")
        self.sales[seat] = Sale(name, seat, outcome)
