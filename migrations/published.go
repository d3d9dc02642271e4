package migrations

import (
	"context"
	"fmt"
	"strings"

	"github.com/weir-relay/weir/internal/base/fetch"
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
func checkPublished(ctx context.Context, db Queryer, o Options) error {
	all, err := fetch.Structs[struct{ Name, Fix string }](ctx, db,
		"look for publications that would include weir's tables", sweepingSQL)
	if len(all) == 0 || o.AllowPublished {
		return err
	}
	version, err := installed(ctx, db)
	if err != nil {
		return err
	}
	var names, fixes []string
	for _, p := range all {
		names = append(names, p.Name)
		fixes = append(fixes, p.Fix)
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

// installed returns the latest migration that the database has, or 0.
func installed(ctx context.Context, db Queryer) (version int64, err error) {
	if ever, err := migrated(ctx, db); !ever {
		return 0, err
	}
	return fetch.Value[int64](ctx, db, "read the schema's version", `SELECT coalesce(max(version_id), 0) FROM `+versions)
}
