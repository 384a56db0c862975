"""`weave connectivity test`: sends packets between temporary containers."""
