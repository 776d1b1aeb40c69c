"""Network devices with their addresses, sysctls and neighbors."""
