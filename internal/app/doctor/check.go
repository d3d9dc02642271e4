package doctor

import (
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/weir-relay/weir/internal/app/admin"
	"github.com/weir-relay/weir/internal/app/citus"
	"github.com/weir-relay/weir/internal/app/config"
	"github.com/weir-relay/weir/internal/base/connect"
	"github.com/weir-relay/weir/internal/base/pgerr"
	"github.com/weir-relay/weir/internal/billing/count/databases"
	"github.com/weir-relay/weir/internal/delivery"
	"github.com/weir-relay/weir/internal/delivery/problem"
	"github.com/weir-relay/weir/relay"
)

// Doctor runs the checks and collects their findings.
type Doctor struct {
	Config    *config.Config
	Database  *admin.Database // with those settings, and a pool like the relay's
	Providers *Providers      // nil: they aren't asked
	Among     bool            // other databases are examined too: findings have the label, and lack those of Common
	Turns     *Turns          // shared with their Doctors
	Version   string          // of this program

	db       relay.DB // nil if the database can't be reached
	place    place
	roles    roles
	node     *citus.Node // nil without Citus
	name     databases.Name
	levels   []databases.Level
	migrated bool           // the database has this program's schema
	ahead    *time.Duration // how far the database's clock is ahead of this machine's; nil if unknown
	problems []problem.Case // what weir knows to be wrong
	findings []Finding
}

// Level says how serious a finding is.
type Level string

// The levels, from good to bad.
const (
	OK   Level = "ok"
	Note Level = "note" // worth knowing
	Warn Level = "warn" // works, but will cause trouble
	Fail Level = "fail" // something is lost, wrong or stopped
)

// Finding is a result of a check, as weir doctor prints it.
type Finding struct {
	Database string `json:"database,omitempty"` // its label, if several were examined
	Check    string `json:"check"`
	Code     string `json:"code,omitempty"` // as in problem.Case; "" if all is well
	Level    Level  `json:"level"`
	What     string `json:"what"`
	Fix      string `json:"fix,omitempty"`
	// Severity is that of a problem which weir status lists too.
	Severity problem.Severity `json:"severity,omitempty"`
}

func (d *Doctor) add(check string, l Level, fix, format string, args ...any) {
	d.findings = append(d.findings, finding(check, l, fix, format, args...))
}

// ok reports that a check has found nothing wrong.
func (d *Doctor) ok(check, format string, args ...any) { d.add(check, OK, "", format, args...) }

// finding returns the result of a check of the set-up, whose code has the first word of the check's name.
func finding(check string, l Level, fix, format string, args ...any) Finding {
	f := Finding{Check: check, Level: l, What: fmt.Sprintf(format, args...), Fix: fix}
	if l != OK {
		f.Code = delivery.Setup.Named(strings.Fields(check)[0]).Code
	}
	return f
}

// findingOf returns a problem as the result of a check.
func findingOf(check string, p problem.Case) Finding {
	plain := strings.NewReplacer("`", "").Replace
	f := finding(check, Level(p.Verdict()), plain(p.Fix), "%s", plain(strings.TrimSpace(p.Text+" "+p.Cause)))
	if f.Level != OK {
		f.Code = p.Code
		f.Severity = p.Severity
	}
	return f
}

// failed adds the finding that a check itself has failed, if there is an error, and reports whether there is.
func (d *Doctor) failed(check string, err error) bool {
	if err != nil {
		d.add(check, Fail, Explain(err), "can't be checked: %s", pgerr.Text(err))
	}
	return err != nil
}

// UnreachableError is returned if a database can't be reached.
type UnreachableError struct {
	URL config.DSN
	Err error
}

func (e *UnreachableError) Error() string { return fmt.Sprintf("connect to %v: %v", e.URL, e.Err) }
func (e *UnreachableError) Unwrap() error { return e.Err }

// Explain returns what to do about err, or "" if that is unknown or err itself says it.
func Explain(err error) string {
	if fix := pgerr.Fix(err); fix != "" {
		return fix
	}
	if errors.Is(err, connect.ErrStandby) {
		return "set database.url to the primary, or to all hosts: postgres://user@first,second/database"
	}
	if _, ok := errors.AsType[*UnreachableError](err); ok {
		return "check that the server is running, and that database.url is right: weir config show says where it comes from"
	}
	return ""
}
