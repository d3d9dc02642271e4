package connect

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/weir-relay/weir/internal/base/crash"
	"github.com/weir-relay/weir/internal/base/pgerr"
)

// server is what connections with the same connection string share.
type server struct {
	url    string
	more   map[string]string // settings beside the common ones
	chosen bool              // the connection string sets default_query_exec_mode
	pooled atomic.Bool       // a pooler was found: transactions begin with the settings
	stale  func()            // called when a connection finds that all of them have to be replaced

	// proxied is set for good once a connection has had another cancel key than its session. New ones then get a token.
	proxied atomic.Bool

	// needsBegin is set for good once a session of the pooler has had defaults that only BEGIN and SET can override in time.
	needsBegin atomic.Bool

	// unprepared is set for good once a prepared statement has failed behind a pooler. New connections then prepare none.
	unprepared atomic.Bool

	// files is what the password file and the certificates had when they could last be read; nil before the first connection.
	files atomic.Pointer[files]

	hasRole bool // the settings or the startup packet choose the role

	overridesFence bool        // the connection string says that weir may write to a fenced server
	readOnlyRole   atomic.Bool // the latest connection has found that the role itself is read-only by default

	links  *links
	direct bool // its connections aren't a pool's

	pingAfter time.Duration // a pool checks a connection that was idle for longer
	life      poolLock
}

// ErrStandby is returned for a server that can't be written to; of several hosts, the next one is tried. Test with
// errors.Is.
var ErrStandby = errors.New("the server is a standby; weir waits for a primary")

// ErrPooler is returned if a connection needs the server itself and reaches a pooler. Test with errors.Is.
var ErrPooler = errors.New("a pooler stands between weir and the server")

// errUnknownKeyword replaces the server's error, which names the keyword.
var errUnknownKeyword = errors.New("the server doesn't know a keyword of the connection string. The keyword isn't shown, " +
	"since it may be a part of the password. Correct the keyword, or put the password in single quotes (in a URL, " +
	"escape its special characters as %XX)")

// passwordKeyword matches a password that isn't in quotes and that more keywords follow.
var passwordKeyword = regexp.MustCompile(`(?is)password\s*=\s*[^'\s].*[\s&].*=`)

// newServer splits the parameters of the connection string: the startup packet keeps those that poolers accept, and the
// others become settings. weir's own settings win.
func newServer(url string, config *pgx.ConnConfig, more map[string]string) *server {
	s := &server{url: url, more: maps.Clone(more), chosen: strings.Contains(url, "default_query_exec_mode"), stale: func() {}}
	if s.more == nil {
		s.more = map[string]string{}
	}
	s.links = &links{}
	s.overridesFence = overridesFence(config.RuntimeParams)
	for name, value := range config.RuntimeParams {
		if slices.Contains(packet, name) {
			continue
		}
		delete(config.RuntimeParams, name)
		if _, ours := s.more[name]; !ours && !common(name) {
			s.more[name] = value
		}
	}
	s.hasRole = namesRole(s.more, config)
	config.RuntimeParams["client_encoding"] = "UTF8"
	config.OnPgError = s.onError
	return s
}

// packet lists what a connection string may put into the startup packet. Poolers refuse options, and say so.
var packet = []string{"application_name", "options"}

// adapt changes the configuration of each connection before it is made.
func (s *server) adapt(_ context.Context, config *pgx.ConnConfig) error {
	defer crash.End()
	s.rereadFiles(&config.Config)
	pooled := s.pooled.Load()
	prepares := config.DefaultQueryExecMode == pgx.QueryExecModeCacheStatement
	if pooled && prepares && (!s.chosen || s.unprepared.Load()) {
		config.DefaultQueryExecMode = pgx.QueryExecModeCacheDescribe // a prepared statement would stay in a session that isn't weir's
	}
	s.checkOwner(config, pooled, s.newLink(config))
	return nil
}

// newLink makes the connection of a configuration one of s.links.
func (s *server) newLink(config *pgx.ConnConfig) *link {
	l := &link{all: s.links, leads: !s.direct}
	config.DialFunc = l.dial(config.DialFunc)
	s.links.tryLatestHostFirst(&config.Config)
	return l
}

// greet makes the settings of a new session, or reports that a pooler may own it.
func (s *server) greet(ctx context.Context, pg *pgconn.PgConn, token startupToken, l *link) (pooled bool, err error) {
	defer crash.End()
	other := token.foreignSessionSQL(pg)
	version := major(pg.ParameterStatus("server_version"))
	all := s.withRole(settings(token.restoreName(s.more), version, other), other)
	columns := []string{serverSQL, readOnlySourceSQL, other, all, mayMarkSQL}
	results, err := insist(ctx, pg, "SELECT "+strings.Join(columns, ", ")+"; COMMIT")
	if unknown := pgerr.State(err) == "42704" || pgerr.State(err) == "42602"; unknown && passwordKeyword.MatchString(s.url) {
		return false, errUnknownKeyword
	}
	if err != nil {
		return false, err
	}
	if len(results) < 4 || len(results[len(results)-2].Rows) != 1 {
		return true, nil // whatever responds, it isn't Postgres
	}
	answer := results[len(results)-2].Rows[0]
	reached := string(answer[0])
	if reached == "" {
		return false, ErrStandby
	}
	if s.isFenced(string(answer[1])) {
		l.fenced(reached)
		return false, ErrFenced
	}
	s.reached(l, reached)
	if string(answer[2]) == "f" {
		return false, nil
	}
	s.life.marks.Store(s.life.key != 0 && string(answer[len(answer)-1]) == "t")
	if _, err := insist(ctx, pg, LimitWaitSQL(BriefWait)); err != nil {
		return true, fmt.Errorf("%w that takes no transactions: put it into transaction or session mode: %w", ErrPooler, err)
	}
	if _, err := pg.Exec(ctx, "ROLLBACK").ReadAll(); err != nil {
		return true, err
	}
	return true, s.checkDefaults(ctx, pg)
}

// reached records which server a connection leads to. If that is a new primary, the pool forgets its closed connections.
func (s *server) reached(l *link, server string) {
	if l.reached(server) {
		s.stale()
	}
}

// insist begins a transaction without a role's own timeouts, and runs sql in it. Those timeouts apply until they are
// reset, and may be shorter than a busy server needs for that.
func insist(ctx context.Context, pg *pgconn.PgConn, sql string) ([]*pgconn.Result, error) {
	sql = "BEGIN; " + unhurried(major(pg.ParameterStatus("server_version"))) + "; " + sql
	results, err := pg.Exec(ctx, sql).ReadAll()
	for tries := 0; tries < patience && hurried(ctx, err); tries++ {
		if _, err = pg.Exec(ctx, "ROLLBACK").ReadAll(); err != nil {
			return nil, fmt.Errorf("%w: %w", errHurried, err) // a tiny idle_in_transaction_session_timeout was faster
		}
		results, err = pg.Exec(ctx, sql).ReadAll()
	}
	return results, err
}

// unhurried resets a role's own timeouts, before the other settings are made.
func unhurried(version int) string {
	if version >= 17 {
		return "SET LOCAL transaction_timeout = 0; SET LOCAL statement_timeout = 0"
	}
	return "SET LOCAL statement_timeout = 0"
}

// patiently repeats begin if a timeout cancels it: a role's own statement_timeout applies until unhurried has run, and
// may be shorter than a busy server needs.
func patiently(ctx context.Context, begin func() error) error {
	err := begin()
	for tries := 0; tries < patience && hurried(ctx, err); tries++ {
		err = begin()
	}
	return err
}

func hurried(ctx context.Context, err error) bool {
	return pgerr.State(err) == "57014" && ctx.Err() == nil
}

// patience is how often weir tries again if a role's own timeout strikes before weir has reset it.
const patience = 20

// errHurried is returned if a role's own timeout ends the session before weir has reset it.
var errHurried = errors.New("a timeout that is set for the role ends the session before weir can turn it off")

// persist connects, and tries again if a role's own timeout ends the session: some timeouts end more than the statement.
func persist[C any](ctx context.Context, connect func() (C, error)) (C, error) {
	conn, err := connect()
	for tries := 0; tries < patience && (pgerr.State(err) == "25P04" || pgerr.State(err) == "57P05" || errors.Is(err, errHurried)) && ctx.Err() == nil; tries++ {
		conn, err = connect()
	}
	return conn, err
}

// throughPooler connects, with or without a pooler between. It takes two connections to find one.
func throughPooler[C any](ctx context.Context, connect func() (C, error)) (C, error) {
	conn, err := persist(ctx, connect)
	for tries := 0; tries < 2 && errors.Is(err, ErrPooler); tries++ {
		conn, err = persist(ctx, connect)
	}
	return conn, causeFirst(err)
}

// onError reports whether a connection can be used after an error.
func (s *server) onError(_ *pgconn.PgConn, err *pgconn.PgError) bool {
	if err.Code == "25006" { // a primary was demoted, and has kept its connections
		s.stale()
		return false
	}
	if err.Code == "57P01" { // the server shuts down, so each of the other connections would fail once too
		s.stale()
	}
	if err.Code == "42501" && strings.Contains(err.Message, markFunction) { // the privilege was taken away meanwhile
		s.life.marks.Store(false)
	}
	// A pooler shares a prepared statement among its clients, so preparing it again would meet the same one.
	if s.pooled.Load() && pgerr.BadPreparedStatement(err) && !s.unprepared.Swap(true) {
		s.stale()
	}
	// PgBouncer sends only Severity. If the driver read on, the end of the connection would replace the error.
	return cmp.Or(err.SeverityUnlocalized, err.Severity) != "FATAL"
}

// attemptsError is the driver's error of a connection that was tried in several ways, with the most relevant attempt
// first. The driver tries most servers with TLS, then without. That a server has no TLS isn't why it refuses a
// password.
type attemptsError struct {
	err  error
	text string
}

func (e *attemptsError) Error() string { return e.text }
func (e *attemptsError) Unwrap() error { return e.err }

// causeFirst puts the server's own errors first, and missing TLS last.
func causeFirst(err error) error {
	var failed *pgconn.ConnectError
	if !errors.As(err, &failed) {
		return err
	}
	several, ok := failed.Unwrap().(interface{ Unwrap() []error })
	if !ok {
		return err
	}
	attempts := slices.Clone(several.Unwrap())
	slices.SortStableFunc(attempts, func(a, b error) int { return cmp.Compare(remoteness(a), remoteness(b)) })
	var text strings.Builder
	text.WriteString(fmt.Sprintf("failed to connect to `user=%s database=%s`:", failed.Config.User, failed.Config.Database))
	for _, attempt := range attempts {
		text.WriteString("\n\t" + attempt.Error())
	}
	return &attemptsError{err, text.String()}
}

// remoteness ranks an attempt's error: the lowest is most likely the reason why none succeeded.
func remoteness(err error) int {
	switch {
	case errors.As(err, new(*pgconn.PgError)):
		return 0
	case strings.Contains(err.Error(), ": tls error: "): // it has no type
		return 2
	}
	return 1
}
