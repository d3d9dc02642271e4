package console

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/weir-relay/weir/internal/app/monitor"
	"github.com/weir-relay/weir/internal/lab/browser"
	"github.com/weir-relay/weir/internal/lab/pgtest"
)

// firstScreenJS lists what is wrong with the part of the overview that shows without scrolling.
const firstScreenJS = `(() => {
	const all = selector => [...document.querySelectorAll(selector)];
	const named = (selector, text) => all(selector).find(e => e.textContent.trim() === text);
	const faults = [];
	const shows = (name, e) => {
		const box = e?.checkVisibility() && e.getBoundingClientRect();
		if (!box || box.bottom + scrollY > innerHeight || box.right > innerWidth) faults.push(name + " isn't on the first screen");
	};
	shows("the headline", all("h1")[0]);
	shows("the search", all("#find")[0]);
	for (const label of ["Lag of delivery", "Replication lag"]) shows(label, named(".figs dt", label)?.parentElement);
	const lanes = named("caption", "Items in each state, by lane").parentElement;
	for (const state of "pending leased accepted confirmed uncertain rejected quarantined".split(" ")) {
		const cells = [...lanes.querySelectorAll("[data-l=" + state + "]")];
		if (cells.length < 3) faults.push("a lane lacks the state " + state);
		cells.filter(e => innerWidth > 860 || e.textContent.trim() !== "0").forEach(e => shows(state, e));
	}
	if (innerWidth < 1400) return faults;
	all("[data-need]").slice(0, 4).forEach(e => shows("the need " + e.dataset.need, e));
	for (const tile of all(".figs > div")) {
		const height = [...tile.querySelectorAll("dd.x")].reduce((sum, e) => sum + e.offsetHeight, 0);
		if (height > 20) faults.push("more than one line in the tile " + tile.innerText);
	}
	return faults;
})()`

func checkFirstScreen(t *testing.T, tab *browser.Tab, state string) {
	t.Helper()
	for width, height := range map[int64]int64{phoneWidth: phoneHeight, 800: 720, 1024: 720, 1280: 720, 1400: 900} {
		tab.Window(width, height, "light")
		var faults []string
		tab.Eval(firstScreenJS, &faults)
		if len(faults) > 0 {
			t.Errorf("%s, at %d by %d:\n%s", state, width, height, strings.Join(faults, "\n"))
		}
		shoot(tab, fmt.Sprint("first-screen-", state, "-", width))
	}
}

// shoot saves a picture of the window, if WEIR_TEST_SHOTS names a folder.
func shoot(tab *browser.Tab, name string) {
	if folder := os.Getenv("WEIR_TEST_SHOTS"); folder != "" {
		tab.Picture(filepath.Join(folder, name+".png"))
	}
}

// At every width, the headline, both lags and the states show without scrolling, however much there is to do.
func TestFirstScreenHasTheGauges(t *testing.T) {
	pgtest.Long(t)
	p := newPlant(t)
	tab := p.tab()
	p.relay()
	p.audit()
	p.commit(3, "ledger", "acme", "")
	p.shows("/", "Nothing needs you", "ledger webhook 0 0 3 0 0 0 0")
	tab.Open(p.url("/"))
	checkFirstScreen(t, tab, "calm")

	p.down.Store(true)
	p.commit(31, "apac", "acme", "")
	p.commit(20, "eu", "acme", "")
	p.commit(12, "ledger", "acme", "meter_inactive")
	p.commit(1, "line", "gone", "")
	p.commit(2, "line", "acme", "")
	p.db.Exec(t, `
INSERT INTO weir.drifts (exporter, mode, meter, customer, hour, formula, expected, found, side, why, candidates, next_check_at)
VALUES ('eu', 'test', 'tokens', 'cus_1', date_bin('1 hour', now(), '2000-01-01Z'), 'sum', 12480, 12730, 'provider', '', '[]', now())`)
	p.shows("/", "things need you", "line is blocked by item", "lane eu can't send", "Stripe has 250 tokens more")
	tab.Open(p.url("/"))
	checkFirstScreen(t, tab, "troubled")
}

// Definitions are closed at first, open by keyboard, and stay open when the page is updated.
func TestDefinitionsOpenByKeyboard(t *testing.T) {
	p := newPlant(t)
	tab := p.tab()
	tab.Open(p.url("/"))
	definitions := []struct{ id, text string }{
		{"state-terms", "may or may not have arrived"},
		{"flow-terms", "An item is one message for a destination"},
		{"safe-terms", "Outbox rows that have no delivery state"},
	}
	for _, d := range definitions {
		if strings.Contains(tab.Text(), d.text) {
			t.Fatalf("%q shows before anybody has asked", d.text)
		}
	}
	for _, d := range definitions {
		summary := fmt.Sprintf("#%s > summary", d.id)
		var focused bool
		for presses := 0; !focused && presses < 40; presses++ {
			tab.Press("\t")
			tab.Eval(fmt.Sprintf(`document.activeElement.matches(%q)`, summary), &focused)
		}
		tab.Until(focusedJS(summary))
		tab.Press("\r")
		tab.Wait(d.text)
	}
	p.commit(31, "apac", "acme", "")
	tab.Wait("31 items are addressed to lane apac")
	for _, d := range definitions {
		tab.Wait(d.text)
	}
}

// The lag is in seconds, and unknown once the relay that reported it no longer reads the slot.
func TestReplicationLagIsInSeconds(t *testing.T) {
	p := newPlant(t)
	p.get("/").has("Replication lag — there is no slot")
	p.reports(monitor.Report{})
	p.db.Exec(t, `UPDATE weir.relays SET owner = 'relay-b'`)
	stop := p.relay()
	p.shows("/", "leads: reads the WAL", `Replication lag (at most )?[\d.,]+ ?s behind the WAL`)

	reports := func(stream monitor.Stream) { // this leader is later than the real one, which keeps the slot active
		stream.Mode = "streaming"
		stream.Since = stream.Since.AddDate(3000, 0, 0)
		p.db.Exec(t, `UPDATE weir.reports SET report = $1 WHERE started_at = to_timestamp(1)`, monitor.Report{Stream: stream})
	}
	reports(monitor.Stream{})
	p.shows("/", "Replication lag at most 1 ?s behind the WAL")
	reports(monitor.Stream{LagBytes: new(int64(0)), LagSeconds: 0.31})
	p.shows("/", `Replication lag 0\.31 ?s behind the WAL`)
	reports(monitor.Stream{LagBytes: new(int64(2048)), LagSeconds: 754})
	p.shows("/", "Replication lag 754 ?s behind the WAL", `754 s, with 2(\.0)? KiB of WAL to read`)
	stop()
	p.shows("/", "Replication lag — nobody reads the slot")
}
