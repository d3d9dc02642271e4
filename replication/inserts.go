package replication

import (
	"context"
	"errors"
	"fmt"
)

// This file decides whether the stream also reads the inserts into the application's tables. They only wake
// subscriptions, which poll without them. So the stream leaves them out wherever they could make it fail.

// insertsPublication has the tables whose inserts wake a relay. weir migrate up creates it if there are subscriptions.
const insertsPublication = "weir_inserts"

// errInsertsReadable ends a session that began without insertsPublication, so that the next one reads it.
var errInsertsReadable = errors.New("the slot can read the publication " + insertsPublication)

// insertsReadableSQL asks whether the slot $1 can read the publication $2 together with $3.
//
// The server decodes each change with the catalog of its time, and fails if that lacks a publication. No such catalog is
// older than the slot's catalog_xmin. An age below 0 is that of a row that was frozen long ago. The server also fails
// for a table that has different lists of columns in two publications.
const insertsReadableSQL = `
SELECT EXISTS (
       SELECT
         FROM pg_catalog.pg_publication p, pg_catalog.pg_replication_slots s
        WHERE s.slot_name = $1::text::name AND p.pubname = $2::text::name
          AND age(p.xmin) NOT BETWEEN 0 AND age(s.catalog_xmin)
          AND NOT EXISTS (SELECT
                            FROM pg_catalog.pg_publication_rel ours
                            JOIN pg_catalog.pg_publication_rel theirs USING (prrelid)
                            JOIN pg_catalog.pg_publication other ON other.oid = theirs.prpubid
                           WHERE ours.prpubid = p.oid AND other.pubname = $3::text::name
                             AND ours.prattrs::text IS DISTINCT FROM theirs.prattrs::text))`

// insertsReadable reports whether somebody wants the inserts, and the slot can read them.
func (c Config) insertsReadable(ctx context.Context, db DB) (readable bool, err error) {
	if c.OnInsert == nil {
		return false, nil
	}
	ctx, cancel := brief(ctx)
	defer cancel()
	err = db.QueryRow(ctx, insertsReadableSQL, c.Slot, insertsPublication, c.Publication).Scan(&readable)
	if err != nil {
		return false, fmt.Errorf("check publication %s: %w", insertsPublication, err)
	}
	return readable, nil
}

// choosePublications returns the publications that the next session reads, separated by commas.
func (s *Stream) choosePublications(ctx context.Context, db DB) (string, error) {
	readable, err := s.config.insertsReadable(ctx, db)
	s.readsInserts.Store(readable)
	if readable {
		return s.config.Publication + "," + insertsPublication, nil
	}
	return s.config.Publication, err
}

// missesInserts reports whether a new session would read the inserts that the present one doesn't.
func (s *Stream) missesInserts(ctx context.Context) bool {
	if s.readsInserts.Load() {
		return false
	}
	readable, err := s.config.insertsReadable(ctx, s.config.DB)
	return err == nil && readable
}
