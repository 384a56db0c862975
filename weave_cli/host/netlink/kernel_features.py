"""Messages for features that a kernel may lack, shared by all who notice. Pure."""

from __future__ import annotations

from typing import Final

#: Linux 4.19 has them, and older kernels of some distributions.
NO_ISOLATED_PORTS: Final = "this kernel has no isolated bridge ports"
ISOLATED_PORTS_ADVICE: Final = "Use Linux 4.19 or newer."
