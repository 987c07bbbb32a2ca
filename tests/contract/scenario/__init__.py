"""What users do, without expected results: those come from the recordings.

`history` creates the data of a release, and `stored` works with that data. The other parts start in an empty folder.
"""

FRESH_PARTS = ("tools", "new_node", "serve", "library")
