package lanes

import (
	"context"
	"fmt"
	"log/slog"
	"strings"

	"github.com/weir-relay/weir/exporter"
	"github.com/weir-relay/weir/internal/app/config"
	"github.com/weir-relay/weir/internal/delivery/problem"
)

// New returns the exporter of a lane, with the settings and secrets of the configuration. Its error is a
// *SettingsError.
func New(settings *config.Config, name string, log *slog.Logger) (exporter.Exporter, error) {
	if !settings.Bills(name) {
		return open(settings, name, log, settings.Lanes[name].Settings.New)
	}
	b, err := OpenBilling(settings, name, log, Running{})
	return b.Exporter, err
}

// NewInspected is New, followed by the inspection with which a relay starts a lane that bills. Only then does the
// exporter's Place have the account of its key. For any other lane, only the result's Exporter is set.
func NewInspected(ctx context.Context, settings *config.Config, name string, log *slog.Logger) (Billing, error) {
	if !settings.Bills(name) {
		e, err := New(settings, name, log)
		return Billing{Exporter: e}, err
	}
	b, err := OpenBilling(settings, name, log, Running{})
	if err == nil && b.Inspect != nil {
		_, _ = b.Inspect(ctx) // the exporter's Check reports the same
	}
	return b, err
}

// severities are those of an exporter's findings.
var severities = map[exporter.Severity]problem.Severity{
	exporter.OK:        problem.Passing,
	exporter.Unchecked: problem.Note,
	exporter.Warning:   problem.Warning,
	exporter.Error:     problem.Ticket,
}

// Check asks an exporter's destination whether it would take items. All results are of one kind.
func Check(ctx context.Context, e exporter.Checked, kind *problem.Kind) (found []problem.Case) {
	for _, f := range e.Check(ctx) {
		found = append(found, kind.New(f.Fix, "%s", f.What).As(severities[f.Severity]))
	}
	return found
}

// SettingsError is returned if a lane's settings are invalid.
type SettingsError struct {
	Lane string
	Err  error
}

func (e *SettingsError) Error() string { return fmt.Sprintf("lane %s: %v", e.Lane, e.Err) }
func (e *SettingsError) Unwrap() error { return e.Err }

// open reads a lane's secrets, and makes its exporter.
func open[E any](settings *config.Config, name string, log *slog.Logger, make func(exporter.Lane) (E, error)) (made E, err error) {
	log = log.With("lane", name)
	changed := func(secret string, found config.Secret, err error) {
		Reread(log, "the "+strings.ReplaceAll(secret[strings.LastIndexByte(secret, '.')+1:], "_", " "))(found, err)
	}
	if err = settings.Open(name, changed); err == nil {
		made, err = make(exporter.Lane{Name: name, Logger: log})
	}
	if err != nil {
		return made, &SettingsError{name, err}
	}
	return made, nil
}

// Reread returns a function that logs whether a changed secret was read. what names the secret.
func Reread(log *slog.Logger, what string) func(config.Secret, error) {
	return func(_ config.Secret, err error) {
		if err != nil {
			log.Warn(what+" has changed, but can't be used; the old one stays in use", "error", err)
			return
		}
		log.Info(what + " has changed, and is in use")
	}
}
