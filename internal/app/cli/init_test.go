package cli

import (
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/weir-relay/weir/internal/lab/pgtest"
)

// The tutorial's commands lead to the right invoice on the schemas that frameworks make.
func TestInitOnOtherSchemas(t *testing.T) {
	pgtest.Long(t)
	t.Parallel()
	for name, want := range map[string]string{
		"rails":  "cus_Q1 audio_seconds 90",
		"django": "cus_Q1 sms 3, cus_Q1 voice_minutes 12",
		"prisma": "cus_Q1 completion_tokens 20, cus_Q1 prompt_tokens 107",
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			tables, rows, _ := strings.Cut(textOf(repository+"/internal/app/cli/testdata/init/"+name+".sql"), "\n\n")
			steps := tutorial(t)
			steps[0].text = tables + "\n"
			steps[1+slices.IndexFunc(steps[1:], func(b block) bool { return b.language == "sql" })].text = rows
			r := newReader(t)
			r.db.Exec(t, `ALTER DATABASE `+r.db.Name()+` SET TimeZone = 'America/Denver'`)
			const repeat = `cp weir.yaml first; weir init --old-job no --apply
				cmp first weir.yaml; weir doctor`
			output := r.follow(append(steps, block{language: "sh", text: repeat})...)
			t.Log(output)
			if !strings.Contains(output, " equal, 0 differ, 0 not compared") || strings.Contains(output, " 0 equal") {
				t.Error("no invoice is checked")
			}
			r.billed(want)
		})
	}
}

// weir init changes nothing unasked, keeps the settings that there are, and sends nothing beside an old job.
func TestInitAgain(t *testing.T) {
	pgtest.Long(t)
	t.Parallel()
	_, db := onDatabase(t)
	db.Exec(t, textOf(repository+"/examples/saas/schema.sql"))
	const own = "log:\n  level: warn # ours\n"
	file := t.TempDir() + "/weir.yaml"
	must(os.WriteFile(file, []byte(own), 0o600))
	c := newCLI(t, append(way(t, db.URL()), "WEIR_CONFIG="+file)...)
	sources := func(want string) {
		t.Helper()
		var got string
		const sql = `SELECT concat(string_agg(meter, ' ' ORDER BY meter)) FROM weir.followed_meters`
		if err := db.Pool().QueryRow(t.Context(), sql).Scan(&got); err != nil || got != want {
			t.Errorf("the sources are %q (%v), want %q", got, err, want)
		}
	}

	var proposed struct{ Customer string }
	c.run("init", "--json").wants(exitOK).json(&proposed)
	c.run("init", "--apply").wants(exitUsage, "--old-job")
	c.run("init", "--old-job=no", "--apply", "--meter=tokns").wants(exitFailed, `"tokns" does not exist`)
	c.run("init", "--old-job=no", "--apply", "--meter=n=count(*)").wants(exitFailed, "combines rows")
	c.run("init", "--old-job=no", "--apply", "--meter=seats=1").wants(exitUsage, "always 1")
	c.run("init", "--old-job=no", "--apply", "--tenant=model").wants(exitFailed, "--customer")
	sources("")
	if textOf(file) != own || proposed.Customer != "public.accounts.stripe_customer_id" {
		t.Errorf("got %+v, and the settings\n%s", proposed, textOf(file))
	}

	c.run("init", "--old-job=yes", "--apply", "--unprorated=no").wants(exitUsage, "waive, carry or ask")
	c.run("init", "--old-job=yes", "--apply", "--meter=input_tokens", "--unprorated=carry").wants(exitOK)
	first := textOf(file)
	if !strings.Contains(first, "unprorated: carry") {
		t.Errorf("the settings are\n%s", first)
	}
	c.run("init", "--old-job=yes", "--apply").wants(exitOK, "nothing was changed")
	c.run("init", "--old-job=no", "--apply").wants(exitUsage, "cutover")
	c.run("init", "--old-job=yes", "--apply", "--table=requests").wants(exitFailed, "guesses none")
	c.run("init", "--old-job=yes", "--apply", "--meter=input_tokens=1").wants(exitUsage, "doesn't change existing meters")
	sources("input_tokens")
	if textOf(file) != first || !strings.HasPrefix(first, own) || !strings.Contains(first, "shadow: true") {
		t.Errorf("the settings are\n%s", textOf(file))
	}

	c.run("init", "--old-job=no", "--apply", "--meter=input_tokens", "--meter=#calls:=1").wants(exitOK)
	sources("#calls: input_tokens")
	c.run("init", "--old-job=yes", "--apply", "--meter=#calls:=1").wants(exitFailed, "cutover --back")
	if strings.Replace(textOf(file), "        '#calls:':\n          value: 1\n", "", 1)[:len(first)] != first {
		t.Errorf("the settings are\n%s", textOf(file))
	}
}

// weir init finds a customer in JSON rather than among the tenant's own customers. The same command can be repeated,
// and a migration that was written for an attachment still runs.
func TestInitWithCustomersInJSON(t *testing.T) {
	pgtest.Long(t)
	t.Parallel()
	_, db := onDatabase(t)
	db.Exec(t, `CREATE TABLE accounts (id int PRIMARY KEY, attributes jsonb);
		CREATE TABLE customers (id int PRIMARY KEY, account_id int, stripe_customer_id text);
		CREATE TABLE messages (account_id int NOT NULL, outgoing boolean, created_at timestamptz);
		INSERT INTO accounts VALUES (1, '{"stripe_customer_id": "cus_Q1"}');
		INSERT INTO customers VALUES (1, 1, 'cus_Theirs')`)
	file := t.TempDir() + "/weir.yaml"
	must(os.WriteFile(file, nil, 0o600))
	c := newCLI(t, append(way(t, db.URL()), "WEIR_CONFIG="+file)...)
	c.run("init", "--customer=accounts.attributes").wants(exitUsage, "JSON")
	args := []string{"init", "--where=outgoing", "--old-job=no", "--apply"}
	c.run(args...).wants(exitOK, "may also be in public.customers")
	c.run(append(args, "--customer=accounts.attributes->>'stripe_customer_id'")...).wants(exitOK)

	db.Exec(t, `SELECT weir.drop_view('source_messages'); ALTER TABLE accounts ALTER id TYPE bigint;
		SELECT weir.restore_view('source_messages')`)
	var customer string
	err := db.Pool().QueryRow(t.Context(), `SELECT customer FROM weir.who_pays`).Scan(&customer)
	if err != nil || customer != "cus_Q1" {
		t.Errorf("got %q, %v", customer, err)
	}
}

// A test database begins empty, and a job is billed when a later attempt succeeds.
func TestInitWithRetriedJobs(t *testing.T) {
	pgtest.Long(t)
	t.Parallel()
	db := pgtest.New(t)
	db.Exec(t, `CREATE TABLE "App_TeamTable" (id int PRIMARY KEY, stripe_id text);
		CREATE TABLE files (team_id int, bytes int, deleted_at timestamptz);
		CREATE TABLE jobs (id int PRIMARY KEY, team_id int NOT NULL, status text, total_tokens int, prompt_tokens int,
			finished_at timestamptz);
		INSERT INTO "App_TeamTable" VALUES (1, 'cus_Q1')`)
	file := t.TempDir() + "/weir.yaml"
	must(os.WriteFile(file, nil, 0o600))
	c := newCLI(t, append(way(t, db.URL()), "WEIR_CONFIG="+file)...)
	c.run("test", "reset").wants(exitOK)
	c.run("init", "--table=files").wants(exitFailed, "says when")
	c.run("init", "--where=status = 'done'", "--old-job=no", "--apply").wants(exitOK, "No meter bills these columns: prompt_tokens")
	db.Exec(t, `INSERT INTO jobs VALUES (1, 1, 'failed', 70, 30, now())`)
	c.run("test", "billed").wants(exitOK, "Nothing would be billed")
	db.Exec(t, `UPDATE jobs SET status = 'done'`)
	c.run("test", "billed", "--json").wants(exitOK, `"70"`)
}

// A period's row exists before weir does, and what it gains is billed. An empty table and a job's reports don't distract.
func TestInitBillsAPeriodsCounter(t *testing.T) {
	pgtest.Long(t)
	c, db, _ := withTables(t, `CREATE TABLE teams (id int PRIMARY KEY, stripe_customer_id text);
		CREATE TABLE usage_events (team_id int, quantity int, created_at timestamptz);
		CREATE TABLE usage_reports (LIKE usage_events);
		CREATE TABLE team_usage (team_id int, cycle_start date, cycle_end date, credits_used int,
			created_at timestamptz, PRIMARY KEY (team_id, cycle_start));
		INSERT INTO teams SELECT n, 'cus_' || n FROM generate_series(1, 3) n;
		INSERT INTO usage_reports SELECT 1, 5, now() FROM generate_series(1, 90);
		INSERT INTO team_usage SELECT id, current_date - 9, current_date + 9, 40, now() - interval '9 days' FROM teams`, "")
	c.run("init", "--period-start=cycle_start").wants(exitUsage, "--period-end")
	c.run("init", "--day=cycle_start", "--rows=events").wants(exitUsage, "--rows counters")
	c.run("init", "--day=credits_used").wants(exitUsage, "--day")
	c.run("init", "--old-job=no", "--apply").wants(exitUsage, "--time-zone UTC")
	c.run("init", "--old-job=no", "--apply", "--time-zone=UTC").wants(exitOK, "period_end: cycle_end + 1", "Unsure:")
	c.run("init", "--old-job=no", "--apply", "--table=team_usage").wants(exitOK)
	db.Exec(t, `UPDATE team_usage SET credits_used = 200 WHERE team_id = 1`)
	c.run("test", "billed", "--json").wants(exitOK, `"160"`)
}
