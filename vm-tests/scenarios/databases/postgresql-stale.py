# A PostgreSQL replica that has missed writes is never promoted, except by `hotspare force`.
# lab-packages: postgresql-17 openssh-server
# lab-slow: yes
import situations
from replicated_postgresql import Postgresql

db = Postgresql([alpha, beta, witness], client)
situations.start(db)
situations.stale(db)
