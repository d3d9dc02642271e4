package migrations

import (
	"context"
	"database/sql"
	"fmt"
	"strings"
)

// sweepingSQL lists the publications that take in every new table of the schema weir, each with the
// statements that leave that schema out. Postgres can't turn FOR ALL TABLES off, but a subscriber goes
// on with a publication that has replaced its own within one transaction.
const sweepingSQL = `
SELECT quote_ident(pubname),
       CASE WHEN puballtables THEN
            format('BEGIN; DROP PUBLICATION %1$I; CREATE PUBLICATION %1$I%2$s WITH (publish = %3$L, publish_via_partition_root = %4$s%5$s); COMMIT;',
                   pubname,
                   (SELECT ' FOR TABLES IN SCHEMA ' || string_agg(quote_ident(nspname), ', ' ORDER BY nspname)
                      FROM pg_namespace
                     WHERE nspname !~ '^pg_' AND nspname NOT IN ('information_schema', 'weir')),
                   concat_ws(', ', CASE WHEN pubinsert THEN 'insert' END, CASE WHEN pubupdate THEN 'update' END,
                                   CASE WHEN pubdelete THEN 'delete' END, CASE WHEN pubtruncate THEN 'truncate' END),
                   pubviaroot::text,
                   CASE WHEN to_jsonb(p) ->> 'pubgencols' = 's' THEN ', publish_generated_columns = stored' END)
            ELSE format('ALTER PUBLICATION %I DROP TABLES IN SCHEMA weir;', pubname) END
  FROM pg_publication p
 WHERE puballtables OR oid IN (SELECT pnpubid FROM pg_publication_namespace WHERE pnnspid = to_regnamespace('weir'))
 ORDER BY pubname`

// checkPublished tells of the publications whose subscribers a migration may stop: a subscriber stops at
// the first row of a table that it lacks. It refuses a first installation, and only warns of an upgrade.
func checkPublished(ctx context.Context, db *sql.DB, o Options) error {
	names, fixes, err := sweeping(ctx, db)
	if err != nil {
		return fmt.Errorf("look for publications that would include weir's tables: %w", err)
	}
	if len(names) == 0 || o.AllowPublished {
		return nil
	}
	version, err := installed(ctx, db)
	if err != nil {
		return fmt.Errorf("read the schema's version: %w", err)
	}
	publications := strings.Join(names, ", ")
	switch {
	case version == 0:
		return fmt.Errorf("nothing was changed, because the publication %s would include weir's tables, and a "+
			"subscriber stops if it lacks one.\nAs a superuser, publish only your own schemas, and add future "+
			"ones yourself:\n  %s\nThen run weir migrate up again. If all consumers accept new tables, add "+
			"--allow-published instead", publications, strings.Join(fixes, "\n  "))
	case version < Latest() && o.Warning != nil:
		o.Warning(fmt.Sprintf("The publication %s includes weir's tables. If a subscriber stops at a table or "+
			"column that this upgrade adds, create it there too.", publications))
	}
	return nil
}

func sweeping(ctx context.Context, db *sql.DB) (names, fixes []string, err error) {
	rows, err := db.QueryContext(ctx, sweepingSQL)
	if err != nil {
		return nil, nil, err
	}
	defer rows.Close()
	for rows.Next() {
		var name, fix string
		if err := rows.Scan(&name, &fix); err != nil {
			return nil, nil, err
		}
		names = append(names, name)
		fixes = append(fixes, fix)
	}
	return names, fixes, rows.Err()
}

// installed returns the latest migration that the database has, or 0.
func installed(ctx context.Context, db *sql.DB) (version int64, err error) {
	if ever, err := migrated(ctx, db); !ever {
		return 0, err
	}
	err = db.QueryRowContext(ctx, `SELECT coalesce(max(version_id), 0) FROM `+versions).Scan(&version)
	return version, err
}
