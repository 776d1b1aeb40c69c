"""Creating findings, judging their evidence and severity, and printing them."""
