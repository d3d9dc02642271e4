package attach

import "testing"

// The application's own view stands between the table and weir's.
func TestRowWithoutAPartnerIsBilledOnceItHasOne(t *testing.T) {
	a := attached(t, plain, Options{})
	a.exec(`CREATE TABLE accounts AS SELECT 't' AS name;
		CREATE VIEW known AS SELECT calls.* FROM calls JOIN accounts ON name = tenant_key WHERE done IS NOT false;
		DO $$ BEGIN
			EXECUTE 'CREATE OR REPLACE VIEW weir.source_calls AS '
				|| replace(replace(pg_get_viewdef('weir.source_calls'), 'FROM calls', 'FROM known'), 'calls.', 'known.');
		END $$`)
	a.exec(`INSERT INTO calls (tenant_key, value, done) VALUES ('t', 1, true), ('t', 10, false)`)
	a.shows("1", "")
	a.exec(`INSERT INTO calls (tenant_key, value) VALUES ('new', 100), ('t', 1000)`)
	a.shows("1001", "no partner")
	a.exec(`INSERT INTO accounts VALUES ('new'); SELECT weir.bill_escaped('source_calls', 'dropped')`)
	a.shows("1101", "")
}
