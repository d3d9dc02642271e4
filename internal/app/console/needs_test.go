package console

import (
	"testing"

	"github.com/weir-relay/weir/internal/app/admin"
	"github.com/weir-relay/weir/internal/lab/pgtest"
)

func TestRejectedMessagesAreSentAgain(t *testing.T) {
	p := newPlant(t)
	p.relay()
	p.audit()
	p.commit(3, "ledger", "gone", "")
	p.shows("/queue", "3 items aren't delivered until somebody acts", "Preview: replace 3")
	p.get("/items/1").has("Item 1 isn't delivered", "Preview: replace")
	preview := p.site.press(p.get("/queue"), "Preview: replace 3").has("This would replace 3 items.", "Can it arrive twice? Not through weir").lacks("bill")
	p.post(preview.Path, "reason", "deploy fixed").has("3 items replaced.")
	p.post(preview.Path, "reason", "deploy fixed").has(confirmedBefore)
	p.get("/items/1").has("Item 1 was replaced", "replaced by item 4")
	p.get("/items/6").has("replaces item 3")
	p.get("/items/7").is(404)
}

func TestBadgeOverviewAndQueueShowOneNumber(t *testing.T) {
	p := newPlant(t)
	p.relay()
	p.audit()
	p.commit(5, "ledger", "acme", "review")
	p.commit(7, "apac", "acme", "")
	p.shows("/operations", "Queue 2 need attention")
	p.shows("/", "Two things need you", "Queue 2 need attention")
	p.shows("/queue", "Two things need you", "Queue 2 need attention", "lane apac", "5 items are quarantined")
}

func TestBadgeIsAbsentWhileNobodyIsNeededYet(t *testing.T) {
	p := newPlant(t)
	p.relay()
	p.audit()
	const pause = "do=pause&lane=eu"
	token := p.post("/decisions", "of", pause).find(`name="token" value="([^"]*)"`)
	p.post("/decisions", "of", pause, "token", token, "reason", "maintenance").has("Done.")
	p.down.Store(true) // the relay may not have heard of the pause
	p.commit(1, "eu", "acme", "")
	p.shows("/", "Nothing needs you yet", "Queue need attention")
	p.commit(1, "ledger", "acme", "review")
	p.shows("/", "Two things need you", "Queue 2 need attention")
}

func TestUnreadPartIsNotTakenForNothing(t *testing.T) {
	p := newPlant(t)
	p.relay()
	p.audit()
	for path, table := range map[string]string{"/": "events", "/queue": "invoice_lines"} {
		p.shows(path, "Nothing needs you")
		p.db.Exec(t, `ALTER TABLE weir.`+table+` RENAME TO gone`)
		p.get(path).has("This part couldn't be read", admin.Unread).lacks("Nothing needs you")
		p.db.Exec(t, `ALTER TABLE weir.gone RENAME TO `+table)
	}
}

func TestSlotOfAnotherDatabaseIsNotShownAsOurs(t *testing.T) {
	p, other := newPlant(t), pgtest.Migrated(t)
	other.Exec(t, `SELECT pg_create_logical_replication_slot($1, 'pgoutput')`, p.db.Name())
	defer other.Exec(t, `SELECT pg_drop_replication_slot($1)`, p.db.Name())
	p.get("/").has("belongs to database "+other.Name(), "there is no slot").lacks("nobody reads the slot")
}

func TestBadgeSaysThatItsNumberIsUnknown(t *testing.T) {
	p := newPlant(t)
	p.db.Exec(t, `ALTER TABLE weir.reports RENAME TO gone`)
	p.get("/queue").has("Queue ? need attention")
}
