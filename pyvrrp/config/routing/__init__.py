"""Routes and policy rules: virtual_routes, static_routes, virtual_rules and static_rules."""
