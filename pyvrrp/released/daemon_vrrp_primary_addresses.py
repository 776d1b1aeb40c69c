from pyvrrp.kernel.addresses import promoting

__all__ = ["promoting"]
