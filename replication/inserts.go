package replication

import (
	"context"
	"errors"
	"fmt"
)

// This file decides whether the stream also reads the inserts into the application's tables. Those inserts only wake
// weir's table subscriptions, which otherwise poll. So the stream leaves the inserts out whenever reading them could
// make it fail.

// insertsPublication has the tables whose inserts wake a relay. weir migrate up creates it if there are table
// subscriptions.
const insertsPublication = "weir_inserts"

// errInsertsReadable ends a session that began without insertsPublication, so that the next one reads it.
var errInsertsReadable = errors.New("the slot can read the publication " + insertsPublication)

// insertsReadableSQL asks whether the slot $1 can read the publication $2 together with $3.
//
// The server decodes each change with the catalog as it was at the time of the change, and fails if the publication
// didn't exist then. The slot never uses a catalog from before its catalog_xmin, so the publication must be older than
// that. A negative age means that its row was frozen long ago. The server also fails if a table has different column
// lists in the two publications.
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

// insertsReadable reports whether OnInsert is set, and the slot can read insertsPublication.
func (c Config) insertsReadable(ctx context.Context, db DB) (readable bool, err error) {
	if c.OnInsert == nil {
		return false, nil
	}
	ctx, cancel := withShortTimeout(ctx)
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
