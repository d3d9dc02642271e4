package migrations

import (
	"fmt"
	"io/fs"
	"regexp"
	"strings"

	"github.com/pressly/goose/v3"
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
	all, err := sources()
	if err != nil {
		return "", err
	}
	text := fmt.Sprintf("-- Migrates weir's schema from version %d to %d.\n", s.From, Latest())
	begin := fmt.Sprintf(needsVersionSQL, s.From)
	if s.From == 0 {
		begin = installSQL
	}
	if s.From <= lastWithoutPacks { // also an installation, which upgrades a schema that it finds
		begin += execute(refuseUpgradeSQL)
	}
	all = all[s.From:]
	if s.From == 0 || s.SingleTransaction {
		for _, m := range all {
			begin += m.unlessApplied(m.inTransaction() + m.recordSQL())
		}
		return text + block(begin+execute(publishSQL)), nil
	}
	text += "-- Run the statements one by one, outside a transaction, and stop at an error: psql -v ON_ERROR_STOP=1.\n" +
		"-- After an error, weir migrate sql --from prints the rest for the version that the database has reached.\n" +
		block(begin+fmt.Sprintf(notBeyondSQL, s.From)) + sessionSQL
	for _, m := range all {
		text += m.online()
	}
	return text + block(execute(publishSQL)) + endSessionSQL, nil
}

// source is the upward part of a migration's file.
type source struct {
	version    int64
	statements []string
	stepwise   bool // each statement has its own transaction
}

// sources returns all migrations, the oldest first.
func sources() (all []source, _ error) {
	names, err := fs.Glob(history(), "*.sql")
	if err != nil {
		return nil, err
	}
	for _, name := range names {
		text, err := fs.ReadFile(history(), name)
		if err != nil {
			return nil, err
		}
		m, err := parseMigration(name, string(text))
		if err != nil {
			return nil, err
		}
		all = append(all, m)
	}
	return all, nil
}

// parseMigration returns the statements with which Up and a Script apply a file.
func parseMigration(name, text string) (m source, err error) {
	m = parse(text)
	if m.version, err = goose.NumericComponent(name); err != nil {
		return m, err
	}
	if m.version == lastWithoutRoutes+1 || m.version == lastWithoutPacks+1 {
		m.statements = append(m.statements, refuseUpgradeSQL)
	}
	return m, nil
}

// parse splits a file by the rules of goose, which doesn't export its parser.
func parse(text string) source {
	m := source{stepwise: strings.Contains(text, "-- +goose NO TRANSACTION")}
	up, _, _ := strings.Cut(text, "-- +goose Down")
	var statement strings.Builder
	bracketed := false
	for line := range strings.Lines(up) {
		code, comment, _ := strings.Cut(line, "--")
		code = strings.TrimSpace(code)
		ended := false
		switch annotation := strings.TrimSpace(comment); {
		case annotation == "+goose StatementBegin":
			bracketed = true
		case annotation == "+goose StatementEnd":
			bracketed = false
			ended = true
		case code != "" || statement.Len() > 0:
			statement.WriteString(line)
			ended = !bracketed && strings.HasSuffix(code, ";")
		}
		if ended {
			m.statements = append(m.statements, statement.String())
			statement.Reset()
		}
	}
	return m
}

var concurrently = regexp.MustCompile(`^((?:CREATE (?:UNIQUE )?|DROP )INDEX) CONCURRENTLY\b`)

// inTransaction returns the migration in a form that a transaction takes.
func (m source) inTransaction() string {
	var text strings.Builder
	for _, statement := range m.statements {
		text.WriteString(concurrently.ReplaceAllString(statement, "$1"))
	}
	return text.String()
}

// online returns the migration with the transactions that Up gives it.
func (m source) online() (text string) {
	if !m.stepwise {
		return block(m.unlessApplied(m.inTransaction() + m.recordSQL()))
	}
	for _, statement := range m.statements {
		if !concurrently.MatchString(statement) {
			statement = block(m.unlessApplied(statement))
		}
		text += statement
	}
	return text + block(m.unlessApplied(m.recordSQL()))
}

func (m source) recordSQL() string {
	return fmt.Sprintf("INSERT INTO weir.migrations (version_id, is_applied) VALUES (%d, true);", m.version)
}

// unlessApplied returns PL/pgSQL that runs sql if this migration is the next one.
func (m source) unlessApplied(sql string) string {
	return fmt.Sprintf("IF (SELECT max(version_id) FROM weir.migrations) = %d THEN\n%sEND IF;\n",
		m.version-1, execute(sql))
}

func execute(sql string) string { return "EXECUTE $migration$\n" + sql + "\n$migration$;\n" }

// block makes one statement of PL/pgSQL. It runs with weir's settings, restores those of the tool, and does what seal
// does.
func block(body string) string {
	return `
DO $weir$
DECLARE
    theirs pg_catalog.text := pg_catalog.current_setting('search_path');
    saved  pg_catalog.jsonb;
    known  pg_catalog.text;
    fix    pg_catalog.text;
BEGIN
SET LOCAL search_path = pg_catalog, pg_temp;
SELECT jsonb_object_agg(name, current_setting(name)) || jsonb_build_object('search_path', theirs) INTO saved
  FROM unnest('{lock_timeout,TimeZone,standard_conforming_strings,client_min_messages}'::text[]) name;
SET LOCAL lock_timeout = '` + DefaultLockTimeout.String() + `';
SET LOCAL TimeZone = 'UTC';
SET LOCAL standard_conforming_strings = on;
SET LOCAL client_min_messages = warning;
known := (` + objectsSQL + `);

` + body + `
REVOKE ALL ON ALL ROUTINES IN SCHEMA weir FROM PUBLIC;
FOR fix IN ` + strings.ReplaceAll(undefaultSQL, "$1", "known") + `
LOOP
    EXECUTE fix;
END LOOP;
PERFORM set_config(key, value, true) FROM jsonb_each_text(saved);
END
$weir$;
`
}

// These two surround an upgrade, for the indexes that it builds outside a block.
const (
	sessionSQL = `
SELECT pg_catalog.set_config('weir.search_path', pg_catalog.current_setting('search_path'), false);
SET search_path = pg_catalog, pg_temp;
`
	endSessionSQL = `
SELECT set_config('search_path', current_setting('weir.search_path'), false);
`
)

// installSQL leaves the databases that need a person's decision to Up, which explains them.
const installSQL = `IF to_regclass('weir.migrations') IS NULL THEN
    IF current_setting('server_version_num')::int < 150000 OR current_setting('server_encoding') <> 'UTF8' THEN
        RAISE EXCEPTION 'weir needs Postgres 15 or newer, and the encoding UTF8';
    ELSIF to_regclass('pg_catalog.pg_dist_node') IS NOT NULL THEN
        RAISE EXCEPTION 'on Citus, install the schema with weir migrate up';
    ELSIF EXISTS (SELECT FROM pg_publication WHERE puballtables OR pubname = 'weir')
       OR EXISTS (SELECT FROM pg_publication_namespace WHERE pnnspid = to_regnamespace('weir')) THEN
        RAISE EXCEPTION 'a publication is named weir, or would include its tables: run weir migrate up';
    END IF;
    CREATE SCHEMA IF NOT EXISTS weir;
    CREATE TABLE weir.migrations (
        id         integer PRIMARY KEY GENERATED BY DEFAULT AS IDENTITY,
        version_id bigint NOT NULL,
        is_applied boolean NOT NULL,
        tstamp     timestamp NOT NULL DEFAULT now()
    );
    INSERT INTO weir.migrations (version_id, is_applied) VALUES (0, true);
END IF;
` + lockVersionsSQL

const lockVersionsSQL = `LOCK TABLE weir.migrations IN SHARE UPDATE EXCLUSIVE MODE;
IF NOT EXISTS (SELECT FROM weir.migrations) THEN
    RAISE EXCEPTION 'the schema weir was loaded without its rows: run weir migrate up';
END IF;
`

const needsVersionSQL = lockVersionsSQL + `IF (SELECT max(version_id) FROM weir.migrations) < %[1]d THEN
    RAISE EXCEPTION 'this upgrade begins at version %[1]d: use weir migrate sql --from %%',
                    (SELECT max(version_id) FROM weir.migrations);
END IF;
`

// notBeyondSQL keeps an upgrade from dropping and rebuilding indexes that are in use.
const notBeyondSQL = `IF (SELECT max(version_id) FROM weir.migrations) > %[1]d THEN
    RAISE EXCEPTION 'the schema is past version %[1]d: use weir migrate sql --from %%',
                    (SELECT max(version_id) FROM weir.migrations);
END IF;
`
