package migrations

import (
	"fmt"
	"strings"
)

// Script describes the SQL with which another migration tool installs or upgrades the schema. That SQL keeps
// weir.migrations, so Up can take over at any time.
type Script struct {
	// From is the version that the database has, or 0 if it has no schema yet.
	From int64
	// SingleTransaction makes an upgrade one statement, as an installation always is. Producers then wait until its
	// transaction ends. Otherwise an upgrade builds indexes concurrently, and must run outside a transaction.
	SingleTransaction bool
}

// SQL returns the statements that lead to the version Latest.
func (s Script) SQL() (string, error) {
	if s.From < 0 || s.From > Latest() {
		return "", fmt.Errorf("there is no version %d: the latest is %d", s.From, Latest())
	}
	title := fmt.Sprintf("-- Migrates weir's schema from version %d to %d.\n", s.From, Latest())
	begin := fmt.Sprintf(needsVersionSQL, s.From) + execute(refuseUpgradeSQL)
	switch {
	case s.From == 0:
		begin = mayInstallSQL + render("versions.sql", nil) + lockVersionsSQL + fmt.Sprintf(notOlderSQL, Latest())
		return title + block(DefaultLockTimeout, begin+installation()+execute(publishSQL)), nil
	case s.From == Latest():
		return title + block(DefaultLockTimeout, begin+fmt.Sprintf(needsSourceSQL, Latest(), digest())+execute(publishSQL)), nil
	case s.SingleTransaction:
		for _, step := range stepsAfter(s.From) {
			begin += step.additionsInTransaction()
		}
		return title + block(DefaultLockTimeout, begin+upgradeFrom(s.From)+execute(publishSQL)), nil
	}
	statements := []string{title + onlineAdvice, block(DefaultLockTimeout, begin+fmt.Sprintf(notBeyondSQL, s.From)), sessionSQL}
	for _, step := range stepsAfter(s.From) {
		statements = append(statements, step.additions(DefaultLockTimeout)...)
	}
	statements = append(statements, block(DefaultLockTimeout, lockVersionsSQL+upgradeFrom(s.From)+execute(publishSQL)), endSessionSQL)
	return strings.Join(statements, "\n"), nil
}

const onlineAdvice = `-- Run the statements one by one, outside a transaction, and stop at an error: psql -v ON_ERROR_STOP=1.
-- After an error, run all of them again. The schema keeps its version until the last statements.`

// These two surround an upgrade, for the indexes that it builds outside a block.
const (
	sessionSQL = `SELECT pg_catalog.set_config('weir.search_path', pg_catalog.current_setting('search_path'), false);
SET search_path = pg_catalog, pg_temp;
`
	endSessionSQL = `SELECT set_config('search_path', current_setting('weir.search_path'), false);
`
)

// mayInstallSQL leaves the databases that need a person's decision to Up, which explains them.
const mayInstallSQL = `IF to_regclass('weir.migrations') IS NULL THEN
    IF current_setting('server_version_num')::int < 150000 OR current_setting('server_encoding') <> 'UTF8' THEN
        RAISE EXCEPTION 'weir needs Postgres 15 or newer, and the encoding UTF8';
    ELSIF to_regclass('pg_catalog.pg_dist_node') IS NOT NULL THEN
        RAISE EXCEPTION 'on Citus, install the schema with weir migrate up';
    ELSIF EXISTS (SELECT FROM pg_publication WHERE puballtables OR pubname = 'weir')
       OR EXISTS (SELECT FROM pg_publication_namespace WHERE pnnspid = to_regnamespace('weir')) THEN
        RAISE EXCEPTION 'a publication is named weir, or would include its tables: run weir migrate up';
    END IF;
END IF;
`

// lockVersionsSQL reads the version again, since another process may have migrated while this one waited for the lock.
const lockVersionsSQL = `LOCK TABLE weir.migrations IN SHARE UPDATE EXCLUSIVE MODE;
SELECT max(version_id) INTO installed FROM weir.migrations;
IF installed IS NULL THEN
    RAISE EXCEPTION 'the schema weir was loaded without its rows: run weir migrate up';
END IF;
`

const notOlderSQL = `IF installed BETWEEN 1 AND %d - 1 THEN
    RAISE EXCEPTION 'the database has an earlier schema: upgrade it with weir migrate sql --from %%', installed;
END IF;
`

const needsVersionSQL = lockVersionsSQL + `IF installed < %[1]d THEN
    RAISE EXCEPTION 'this upgrade begins at version %[1]d: use weir migrate sql --from %%', installed;
END IF;
`

// notBeyondSQL keeps an upgrade from dropping and rebuilding indexes that are in use.
const notBeyondSQL = `IF installed > %[1]d THEN
    RAISE EXCEPTION 'the schema is past version %[1]d: use weir migrate sql --from %%', installed;
END IF;
`

// needsSourceSQL stands in for all functions in a script that only applies settings. Two builds with one version differ
// only between releases.
const needsSourceSQL = `IF installed = %d AND (SELECT '%s' <> ALL (earlier_digests || digest) FROM weir.applied_source) THEN
    RAISE EXCEPTION 'the schema has the functions of another build: run weir migrate up, or weir migrate sql without --from';
END IF;
`
