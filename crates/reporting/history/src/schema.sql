-- Finished runs. Times are milliseconds, dates milliseconds since 1970.
CREATE TABLE runs (
  job TEXT PRIMARY KEY,
  name TEXT NOT NULL,
  outcome TEXT NOT NULL,        -- passed, failed, finished (nothing was judged), or stopped
  cause TEXT,                   -- why, if it did not complete
  client TEXT NOT NULL,
  started INTEGER,
  ended INTEGER NOT NULL,
  duration INTEGER NOT NULL,
  requests INTEGER NOT NULL,
  failed INTEGER NOT NULL,
  p50 REAL, p95 REAL, p99 REAL,
  is_partial INTEGER NOT NULL,  -- load or figures are missing
  is_limited INTEGER NOT NULL,  -- the load generator was the bottleneck
  test TEXT NOT NULL,           -- the same for runs of the same test
  words TEXT NOT NULL,          -- what the search looks at
  bytes INTEGER NOT NULL        -- what the run takes on the disk
);
CREATE INDEX runs_of_test ON runs (test, job);

-- What was tested; the file is missing if there was none.
CREATE TABLE tests (test TEXT PRIMARY KEY, file TEXT);

CREATE TABLE labels (job TEXT NOT NULL, name TEXT NOT NULL, value TEXT NOT NULL, PRIMARY KEY (job, name)) WITHOUT ROWID;

CREATE TABLE steps (
  job TEXT NOT NULL, step TEXT NOT NULL, requests INTEGER NOT NULL, failed INTEGER NOT NULL,
  p50 REAL, p95 REAL, p99 REAL, longest REAL, PRIMARY KEY (job, step)
) WITHOUT ROWID;

CREATE TABLE thresholds (
  job TEXT NOT NULL, expression TEXT NOT NULL, scope TEXT NOT NULL, value REAL, passed INTEGER NOT NULL,
  PRIMARY KEY (job, expression, scope)
) WITHOUT ROWID;

-- All steps over time.
CREATE TABLE series (
  job TEXT NOT NULL, at INTEGER NOT NULL, length INTEGER NOT NULL, vus INTEGER NOT NULL, requests INTEGER NOT NULL,
  failed INTEGER NOT NULL, p50 REAL, p95 REAL, p99 REAL, PRIMARY KEY (job, at)
) WITHOUT ROWID;

-- Everything that a report shows, as JSON.
CREATE TABLE results (job TEXT PRIMARY KEY, sha256 TEXT NOT NULL, json TEXT NOT NULL);

-- What people say of runs. It may be there before the run.
CREATE TABLE notes (
  job TEXT NOT NULL, at INTEGER NOT NULL, text TEXT NOT NULL, client TEXT NOT NULL, written INTEGER NOT NULL,
  PRIMARY KEY (job, written, text)
) WITHOUT ROWID;
CREATE TABLE baselines (name TEXT PRIMARY KEY, job TEXT NOT NULL, client TEXT NOT NULL, written INTEGER NOT NULL) WITHOUT ROWID;
