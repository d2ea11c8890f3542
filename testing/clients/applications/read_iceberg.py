"""Prints the rows of a table in a SQLite catalog as JSON: read_iceberg.py DATABASE TABLE. It runs in pyiceberg's own environment."""
import json
import sys

from pyiceberg.catalog.sql import SqlCatalog

database, name = sys.argv[1:]
# The sink names its catalog "iceberg".
table = SqlCatalog("iceberg", uri=f"sqlite:///{database}").load_table(name)
json.dump(table.scan().to_arrow().to_pylist(), sys.stdout)
