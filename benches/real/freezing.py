"""The manual's advice for a class whose instances have reference cycles."""

from __future__ import annotations

import gc


class Freezing:
    @classmethod
    def setup(cls) -> None:
        gc.freeze()
