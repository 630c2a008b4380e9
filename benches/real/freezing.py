"""A heap that stays frozen. It shows what a server pays for thawing and watching its own."""

from __future__ import annotations

import gc


class Freezing:
    @classmethod
    def setup(cls) -> None:
        gc.freeze()
