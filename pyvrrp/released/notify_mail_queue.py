from pyvrrp.notify.mail_queue import MailQueue
from pyvrrp.released.adapters import renamed_parameters

renamed_parameters(MailQueue.close, patience="wait_seconds")
