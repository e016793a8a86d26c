-- The release that last changed these tables. An older one that refuses the file names it.
CREATE TABLE format (written_by TEXT NOT NULL);
INSERT INTO format VALUES ('');

-- Runs that were imported from files of data format 1. They had no age limit there, and have none here.
CREATE TABLE imported (job TEXT PRIMARY KEY) WITHOUT ROWID;
