from pyvrrp.released.adapters import renamed_parameters
from pyvrrp.tools.simulate.summary import describe_violations, rows, to_document

renamed_parameters(describe_violations, story="results")
renamed_parameters(rows, story="results")
renamed_parameters(to_document, story="results")
