package cli

import (
	"context"
	"errors"
	"io/fs"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/weir-relay/weir/exporter/stripe/sandbox"
	"github.com/weir-relay/weir/internal/lab/pgtest"
)

// stripeToTest returns a CLI without a database, whose Stripe is a sandbox. before sees each request.
func stripeToTest(t *testing.T, cfg sandbox.Config, before func(*http.Request)) *cli {
	s := sandbox.New(cfg)
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		before(r)
		if strings.HasPrefix(r.URL.Path, "/v2/core/events") {
			must(s.Publish(r.Context()))
		}
		s.Handler().ServeHTTP(w, r)
	}))
	t.Cleanup(server.Close)
	return newCLI(t, "WEIR_STRIPE_URL="+server.URL, "WEIR_STRIPE_KEY=sk_test_weir")
}

func TestTestStripe(t *testing.T) {
	pgtest.Long(t)
	t.Parallel()
	file := filepath.Join(t.TempDir(), "replies.json")
	c := stripeToTest(t, sandbox.Config{}, func(*http.Request) {})
	c.run("test", "stripe", "--save", file).wants(exitOK, "holds        repeat:", "differ: 0, not checked: 0", file)
	if saved := textOf(file); !strings.Contains(saved, "already exists with identifier") {
		t.Errorf("saved %s", saved)
	}

	c = stripeToTest(t, sandbox.Config{Behaviour: sandbox.Behaviour{StreamDuplicates: "bill"}}, func(*http.Request) {})
	c.run("test", "stripe", "--save", file).
		wants(exitFindings, "differs      stream_repeat:", "112 instead of 111", "could bill a batch twice", "Please report")

	c = stripeToTest(t, sandbox.Config{Behaviour: sandbox.Behaviour{SeparateRoutes: true}}, func(*http.Request) {})
	c.run("test", "stripe", "--save", file).
		wants(exitOK, "differs      stream_after_single:", "counted it twice", "The bill stays right", "relies on none")

	c = stripeToTest(t, sandbox.Config{ProcessingDelay: time.Hour}, func(*http.Request) {})
	c.run("test", "stripe", "--save", file, "--wait", "1ms", "--json").
		wants(exitFailed, `"verdict": "not checked"`, "no usage was seen")

	c = stripeToTest(t, sandbox.Config{}, func(*http.Request) {})
	c.run("test", "stripe", "--save", file, "--wait", "1ms").wants(exitFailed, "holds        event:", "the time ran out")
}

func TestTestStripeCleansUpAfterAnInterrupt(t *testing.T) {
	t.Parallel()
	ctx, interrupt := context.WithCancel(t.Context())
	defer interrupt()
	removed := make(chan string, 2)
	c := stripeToTest(t, sandbox.Config{}, func(r *http.Request) {
		if strings.HasSuffix(r.URL.Path, "/meter_event_adjustments") {
			interrupt()
		}
		if r.Method == http.MethodDelete || strings.HasSuffix(r.URL.Path, "/deactivate") {
			removed <- r.URL.Path
		}
	})
	said := c.runContext(ctx, "test", "stripe", "--save", filepath.Join(t.TempDir(), "replies.json")).
		wants(exitFailed, "holds        event:", "not checked  cancellation:", "interrupted").stdout
	if !strings.HasPrefix(strings.TrimSpace(said), "The test was interrupted") || strings.Contains(said, "--wait") {
		t.Errorf("want the interruption first, and no advice to wait longer:\n%s", said)
	}
	if len(removed) != 2 {
		t.Errorf("removed %d objects, want the meter and the customer", len(removed))
	}
}

// A key that lacks a permission may leave lines unchecked. One that Stripe stops accepting may not.
func TestTestStripeFailsWithoutEvidence(t *testing.T) {
	pgtest.Long(t)
	t.Parallel()
	keys := []sandbox.Key{{Secret: "sk_test_weir"}, {Secret: "rk_test_weir", Allow: []string{"/v1/customers"}}}
	cancelWith := func(key string) *cli {
		return stripeToTest(t, sandbox.Config{Keys: keys}, func(r *http.Request) {
			if strings.HasSuffix(r.URL.Path, "/meter_event_adjustments") {
				r.Header.Set("Authorization", "Bearer "+key)
			}
		})
	}
	args := []string{"test", "stripe", "--save", filepath.Join(t.TempDir(), "replies.json")}
	cancelWith("rk_test_weir").run(args...).wants(exitOK, "not checked  cancellation:")
	cancelWith("sk_test_revoked").run(args...).wants(exitFailed, "couldn't be made: cancellation, stream_cancellation.")
}

// Ctrl-C also ends the tee that reads the output, and a terminal that closes sends SIGHUP.
func TestTestStripeCleansUpWithoutItsOutput(t *testing.T) {
	t.Parallel()
	for _, signal := range []syscall.Signal{syscall.SIGINT, syscall.SIGHUP} {
		t.Run(signal.String(), func(t *testing.T) {
			waiting, beginsToWait := context.WithCancel(t.Context())
			defer beginsToWait()
			removed := make(chan string, 2)
			c := stripeToTest(t, sandbox.Config{ProcessingDelay: time.Hour}, func(r *http.Request) {
				if strings.HasSuffix(r.URL.Path, "/event_summaries") {
					beginsToWait()
				}
				if r.Method == http.MethodDelete || strings.HasSuffix(r.URL.Path, "/deactivate") {
					removed <- r.URL.Path
				}
			})
			file := filepath.Join(t.TempDir(), "replies.json")
			// Under nohup, weir ignores SIGHUP too, and only --wait ends the run.
			command := exec.CommandContext(t.Context(), os.Args[0], "test", "stripe", "--save", file, "--wait", "20s")
			command.Env = c.env
			output, err := command.StdoutPipe()
			must(err)
			command.Stderr = command.Stdout
			must(command.Start())
			var process sync.WaitGroup
			process.Go(func() {
				defer beginsToWait()
				_ = command.Wait() // its state is checked below
			})

			<-waiting.Done()
			if err := errors.Join(output.Close(), command.Process.Signal(signal)); err != nil {
				t.Error(err)
			}
			process.Wait()
			if command.ProcessState.ExitCode() != exitFailed || len(removed) != 2 {
				t.Errorf("ended with %v, and removed %d of 2 objects", command.ProcessState, len(removed))
			}
			if saved := textOf(file); !strings.Contains(saved, `"assumptions"`) {
				t.Errorf("saved %q", saved)
			}
		})
	}
}

func TestTestStripeRefusesBeforeAnyRequest(t *testing.T) {
	t.Parallel()
	file := filepath.Join(t.TempDir(), "replies.json")
	c := stripeToTest(t, sandbox.Config{}, func(r *http.Request) { t.Errorf("requested %s", r.URL) })
	c.run("test", "stripe", "--save", file, "--lane", "other").wants(exitUsage, "has no lane")
	c.run("test", "stripe", "--save", file, "--wait", "0s").wants(exitUsage, "--wait")
	c.run("test", "stripe", "--save", filepath.Join(file, "below")).wants(exitUsage, "--save")
	address := c.env[0]
	newCLI(t, address).run("test", "stripe", "--save", file).wants(exitUsage, "WEIR_STRIPE_KEY")
	for key, says := range map[string]string{"sk_live_weir": "for live mode", "sk_org_weir": "a key of the account"} {
		newCLI(t, address, "WEIR_STRIPE_KEY="+key).run("test", "stripe", "--save", file).wants(exitUsage, says)
	}
	if _, err := os.Stat(file); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("the file of replies: %v", err)
	}
}
