package main

import (
	"context"
	"crypto/rand"
	"encoding/base64"
	"fmt"
	"os"
	"path/filepath"

	"github.com/weir-relay/weir/internal/trial/process"
)

const weirSettings = `
database: {url: %q}
http: {listen: %q}
lanes:
  events:
    order: %s
    type: %[4]s
    %[4]s: %[5]s
`

// subscription is the manual's entry for the plain table.
const subscription = `
subscriptions:
  outbox:
    table: public.outbox
    order_by: id
    order_key: tenant
    after_move: delete
    items:
      events: {subject_kind: kind}
`

// weir runs as `weir run`, with its defaults.
type weir struct{ turn *turn }

func (w weir) prepare(ctx context.Context) error {
	if err := os.WriteFile(w.config(), []byte(w.settings()), 0o600); err != nil {
		return err
	}
	return process.Options{Program: w.turn.weir, Home: w.turn.home}.Migrate(ctx)
}

func (w weir) config() string { return filepath.Join(w.turn.home, "weir.yaml") }

func (w weir) settings() string {
	t := w.turn
	order := "best_effort"
	if t.arm.ordered {
		order = "per_key"
	}
	destination := fmt.Sprintf("{brokers: [%q], topic: %s}", t.address, t.topic)
	if t.arm.destination == webhook {
		secret := base64.StdEncoding.EncodeToString([]byte(rand.Text()))
		destination = fmt.Sprintf("{url: %q, networks: [127.0.0.1/32], secret: whsec_%s}", t.address, secret)
	}
	text := fmt.Sprintf(weirSettings, t.database, t.listen, order, t.arm.destination, destination)
	if t.arm.plain {
		text += subscription
	}
	return text
}

func (w weir) start() (*process.Relay, error) {
	t := w.turn
	output, err := openLog(t.home)
	if err != nil {
		return nil, err
	}
	defer output.Close()
	return process.Start(process.Options{Program: t.weir, Config: w.config(), Home: t.home, Listen: t.listen, Log: output})
}

func (w weir) warmUp(ctx context.Context) error {
	if err := w.turn.relay.AwaitStreaming(ctx); err != nil {
		return err
	}
	return w.turn.warmUpBriefly(ctx)
}

func (w weir) finished(ctx context.Context) (bool, error) {
	return w.turn.ask(ctx, `SELECT NOT EXISTS (SELECT FROM weir.deliveries WHERE open)`)
}

func (w weir) resumable() bool { return true }
