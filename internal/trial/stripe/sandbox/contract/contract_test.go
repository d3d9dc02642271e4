package contract

import (
	"cmp"
	"encoding/json"
	"flag"
	"fmt"
	"net/http"
	"os"
	"reflect"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	sdk "github.com/stripe/stripe-go/v82"

	"github.com/weir-relay/weir/exporter/stripe"
	"github.com/weir-relay/weir/exporter/stripe/sandbox"
	"github.com/weir-relay/weir/internal/base/payload"
	"github.com/weir-relay/weir/internal/lab/loopback"
)

var (
	atStripe   = flag.Bool("stripe", false, "run TestStripe against Stripe, with the test key in WEIR_CONTRACT_KEY")
	saveTo     = flag.String("save", "", "save the replies of Stripe, or without -stripe of the sandbox, in this folder")
	replayFrom = flag.String("replay", "", "run TestStripe against the replies in this folder")
)

func TestMain(m *testing.M) {
	if flag.Parse(); !*atStripe {
		loopback.Only()
	}
	m.Run()
}

func isTestKey(key string) bool {
	mode, _ := stripe.Key(key).Mode()
	return mode == payload.Test
}

const sandboxKey = "sk_test_weir"

func TestStripe(t *testing.T) {
	key := os.Getenv("WEIR_CONTRACT_KEY")
	switch {
	case *replayFrom != "":
	case !*atStripe:
		t.Skip("runs only with -stripe or -replay: see docs/billing/testing.md")
	case !isTestKey(key):
		t.Fatal("WEIR_CONTRACT_KEY must be a test key, which begins with sk_test_, rk_test_ or rkcs_test_")
	}
	for _, p := range slices.Concat(assumptions, probes) {
		t.Run(p.name, func(t *testing.T) {
			var got string
			if *replayFrom != "" {
				got = p.replayed(t, loadTape(t, tapePath(*replayFrom, p.name)))
			} else {
				got = p.played(t, sdk.APIURL, key, *saveTo)
			}
			switch {
			case got == p.usual:
				t.Log("Stripe does what the sandbox does by default")
			case p.allows(got):
				t.Log("Stripe does what the sandbox does with", p.switches)
			default:
				t.Errorf("Stripe shows %q, and weir expects %q", got, p.usual)
			}
		})
	}
}

func (p probe) allows(got string) bool { return got == p.usual || got == p.other && p.switches != "" }

// played plays the story at a server. If dir isn't "", the replies are there once the test has ended, even if it fails.
func (p probe) played(t *testing.T, server, key, dir string) string {
	tp := newTape()
	if dir != "" {
		if err := os.MkdirAll(dir, 0o700); err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { tp.save(t, tapePath(dir, p.name)) })
	}
	s := &story{T: t, url: tp.record(t, server), key: key, polls: 1}
	if server == sdk.APIURL {
		s.polls = 200
		s.pause = 3 * time.Second
	}
	return p.play(s.begin(tp))
}

func (p probe) replayed(t *testing.T, tp *tape) string {
	s := &story{T: t, url: tp.replay(t), key: sandboxKey, polls: len(tp.Replies)}
	return p.play(s.begin(tp))
}

// The sandbox meets each assumption, and a saved run shows the same without it.
func TestAssumptionsAreSavedAndReplayed(t *testing.T) {
	dir := t.TempDir()
	for _, p := range assumptions {
		t.Run(p.name, func(t *testing.T) {
			if got := p.played(t, serve(t, "{}"), sandboxKey, dir); got != p.usual {
				t.Errorf("got %q, want %q", got, p.usual)
			}
		})
		t.Run(p.name+", replayed", func(t *testing.T) {
			if got := p.replayed(t, loadTape(t, tapePath(dir, p.name))); got != p.usual {
				t.Errorf("got %q, want %q", got, p.usual)
			}
		})
	}

	// The item of a replaced price may run from the change to the period's end, as that of a licensed price does. weir
	// would then find no line for its usage, and bill that again.
	p := assumptions[slices.IndexFunc(assumptions, func(p probe) bool { return p.name == replacedPrice })]
	tp := loadTape(t, tapePath(dir, p.name))
	at := func(d time.Duration) int64 { return tp.Zero.Truncate(time.Minute).Add(d).Unix() }
	period := regexp.MustCompile(fmt.Sprintf(`"end": %d,\s*"start": %d`, at(2*hour), at(0)))
	for i, r := range tp.Replies {
		tp.Replies[i].Body = period.ReplaceAll(r.Body, fmt.Appendf(nil, `"end": %d, "start": %d`, at(day), at(2*hour)))
	}
	if got := p.replayed(t, tp); p.allows(got) || !strings.Contains(got, "price 1, 2h-24h: 100") {
		t.Errorf("replies that make weir bill twice are read as %q", got)
	}
}

func TestOnlyTestKeysAreTaken(t *testing.T) {
	for key, want := range map[string]bool{
		"sk_test_weir": true, "rk_test_weir": true, "rkcs_test_weir": true,
		"": false, "sk_live_weir": false, "rk_live_sk_test_weir": false, "sk_test_a\nsk_live_weir": false,
	} {
		if isTestKey(key) != want {
			t.Errorf("%q: want %t", key, want)
		}
	}
}

// Each probe tells the sandbox's readings apart.
func TestSandbox(t *testing.T) {
	for _, p := range slices.Concat(assumptions, probes) {
		t.Run(p.name, func(t *testing.T) {
			for switches, want := range map[string]string{"{}": p.usual, p.switches: p.other} {
				if switches == "" {
					continue
				}
				dir := ""
				if switches == "{}" && !*atStripe {
					dir = *saveTo
				}
				if got := p.played(t, serve(t, switches), sandboxKey, dir); got != want {
					t.Errorf("with %s: got %q, want %q", switches, got, want)
				}
			}
		})
	}
}

func TestEveryReadingHasAProbe(t *testing.T) {
	covered := `"old_events" "permission_code"` // they depend on the account's API version, and need a second key
	for _, p := range probes {
		covered += p.switches
	}
	for _, field := range reflect.VisibleFields(reflect.TypeFor[sandbox.Readings]()) {
		if name, _, _ := strings.Cut(field.Tag.Get("json"), ","); !strings.Contains(covered, strconv.Quote(name)) {
			t.Errorf("no probe has the switch %s", name)
		}
	}
}

// serve starts a sandbox whose clock is the story's test clock, and returns its URL.
func serve(t *testing.T, switches string) string {
	var frozen atomic.Int64
	cfg := sandbox.Config{Clock: func() time.Time { return time.Unix(frozen.Load(), 0) }}
	for _, into := range []any{&cfg.Behaviour, &cfg.Invoicing.Readings} {
		if err := json.Unmarshal([]byte(switches), into); err != nil {
			t.Fatal(err)
		}
	}
	mux := http.NewServeMux()
	mux.Handle("/", sandbox.New(cfg).Handler())
	mux.HandleFunc("/v1/test_helpers/", func(w http.ResponseWriter, r *http.Request) {
		if at, err := strconv.ParseInt(r.FormValue("frozen_time"), 10, 64); err == nil {
			frozen.Store(at)
		}
		fmt.Fprint(w, `{"id": "clock_1", "status": "ready"}`)
	})
	for _, pattern := range []string{"POST /v1/customers", "POST /v1/payment_methods/{id}/attach"} {
		mux.HandleFunc(pattern, func(w http.ResponseWriter, r *http.Request) {
			fmt.Fprintf(w, `{"id": %q}`, cmp.Or(r.PathValue("id"), "cus_1"))
		})
	}
	return listen(t, mux.ServeHTTP)
}
