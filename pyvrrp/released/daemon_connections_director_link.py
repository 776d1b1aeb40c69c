from pyvrrp.daemon.connections.director_link import DirectorLink
from pyvrrp.released.adapters import renamed_members

renamed_members(DirectorLink, say="publish")
