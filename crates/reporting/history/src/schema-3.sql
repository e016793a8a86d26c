-- Some files of version 2 have these tables already.

-- What the client of a run has added to its verdict, as JSON. It may be there before the run.
CREATE TABLE IF NOT EXISTS verdicts (
  job TEXT NOT NULL, at INTEGER NOT NULL, verdict TEXT NOT NULL, client TEXT NOT NULL, written INTEGER NOT NULL,
  PRIMARY KEY (job, written, verdict)
) WITHOUT ROWID;

-- Runs that a user has deleted. They are not taken back from another gate or from a backup.
CREATE TABLE IF NOT EXISTS deletions (job TEXT PRIMARY KEY, client TEXT NOT NULL, written INTEGER NOT NULL) WITHOUT ROWID;
