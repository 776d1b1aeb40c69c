"""The operator's tools. The daemon imports none of them."""
