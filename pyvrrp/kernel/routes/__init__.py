"""Routes, policy rules and IPsec policies."""
