"""Examinations of virtual servers, of IPVS and of the real servers."""
