package config

import (
	"errors"
	"maps"
	"net"
	"slices"
	"strings"
	"time"

	"github.com/weir-relay/weir/exporter"
	"github.com/weir-relay/weir/internal/base/setting"
	"github.com/weir-relay/weir/internal/base/sorted"
	"github.com/weir-relay/weir/internal/billing/count"
	"github.com/weir-relay/weir/internal/delivery/sums/freeusage"
)

// validate checks what the packages can't check for their own settings: how these fit together.
func (c *Config) validate() (errs []error) {
	var wrong setting.Problems
	for _, l := range c.settings {
		// A meter's every and expire_after are 0 by default, and the meter checks them.
		optional := strings.HasPrefix(l.path, "usage.meters.") &&
			(strings.HasSuffix(l.path, ".every") || strings.HasSuffix(l.path, ".expire_after"))
		if d, ok := l.value.Interface().(time.Duration); ok && !optional {
			wrong.Positive(setting.Path(l.path), d)
		}
	}
	if len(wrong) == 0 {
		wrong.Check(c.Database.PoolSize > 0, "database.pool_size", "%d: must be at least 1", c.Database.PoolSize)
		c.validateConnections(&wrong)
		c.validateDatabases(&wrong)
		c.validateReplication(&wrong)
		wrong.Add("policy", c.Policy.Validate())
		wrong.Check(c.Reconcile.Allowance >= 0, "reconcile.read_allowance", "%d: must be at least 1, or 0 for the default", c.Reconcile.Allowance)
		wrong.Check(c.Reconcile.RequestsPerHour > 0, "reconcile.requests_per_hour", "%d: must be at least 1", c.Reconcile.RequestsPerHour)
		for name, l := range sorted.Map(c.Lanes) {
			c.validateLane(&wrong, name, l)
		}
		c.validateHeld(&wrong)
		c.validateUsage(&wrong)
		c.validateIngest(&wrong)
		c.validateInbox(&wrong)
		c.validateRetention(&wrong)
		c.validateSubscriptions(&wrong)
		c.validateHTTP(&wrong)
		c.validateConsole(&wrong)
		c.validateTracing(&wrong)
	}
	for _, problem := range wrong {
		errs = append(errs, &Error{c.Origin(string(problem.Path)), string(problem.Path), problem.String()})
	}
	return errs
}

func (c *Config) validateSubscriptions(wrong *setting.Problems) {
	bills := map[string]bool{}
	for lane := range c.Lanes {
		bills[lane] = c.Bills(lane)
	}
	*wrong = append(*wrong, c.Subscriptions.Validate(bills)...)
}

func (c *Config) validateReplication(wrong *setting.Problems) {
	r := &c.Replication
	wrong.Add("replication", r.Validate())
	wrong.Check(r.StatusInterval <= r.WalSenderTimeout/2, "replication.status_interval",
		"%v is more than half of replication.wal_sender_timeout (%v): after one late status update, "+
			"Postgres would close the replication connection. Lower this interval, or raise the timeout",
		r.StatusInterval, r.WalSenderTimeout)
	wrong.Check(r.MaxRetainedWAL == 0 || r.MaxRetainedWAL >= 64<<20, "replication.max_retained_wal",
		"is less WAL than a healthy server may keep: use 64MiB or more, or 0 for no limit")
}

// validateLane checks a lane's own settings, and how they fit the others.
func (c *Config) validateLane(wrong *setting.Problems, name string, l *Lane) {
	at := setting.Path("lanes." + name + "." + l.Type)
	var found setting.Problems
	if err := l.Settings.Validate(); errors.As(err, &found) {
		wrong.Add(at, found)
	} else {
		checkError(wrong, at, err)
	}
	horizon := setting.Path("policy.horizon")
	if l.Horizon != c.Policy.Horizon {
		horizon = setting.Path("lanes." + name + ".horizon")
		wrong.Check(c.Policy.Lease < l.Horizon, horizon, "%v isn't longer than policy.lease (%v): lengthen it", l.Horizon, c.Policy.Lease)
	}
	if f, ok := l.Settings.(exporter.Forgetful); ok {
		wrong.Check(l.Horizon+c.Policy.Lease < f.Remembers(), horizon,
			"%v and policy.lease (%v) add up to %v or more. After that time, "+
				"the destination of lane %s may no longer recognise a repeated item, and process or bill it twice. "+
				"Shorten one of the two settings",
			l.Horizon, c.Policy.Lease, f.Remembers(), setting.Text(name))
	}
	timeout := c.timeout(name)
	wrong.Check(c.Policy.Lease >= 2*timeout, "policy.lease",
		"%v is less than twice %s.timeout (%v): another relay could claim an item that is still being sent. "+
			"Raise policy.lease, or lower the timeout",
		c.Policy.Lease, at, timeout)
	wrong.Check(!c.Account(name).pollsReports || c.Reconcile.Enabled, at+".poll_error_reports",
		"needs reconcile.enabled, because relays fetch the error reports as part of reconciling: set it to true")
}

// timeout returns how long one call of a lane may take, or 0 if it has no such setting.
func (c *Config) timeout(lane string) time.Duration {
	l := c.leaf("lanes." + lane + "." + c.Lanes[lane].Type + ".timeout")
	if !l.value.IsValid() {
		return 0
	}
	timeout, _ := l.value.Interface().(time.Duration)
	return timeout
}

func (c *Config) validateUsage(wrong *setting.Problems) {
	wrong.Add("usage", count.ValidateMeters(c.Usage.Meters))
	wrong.Add("usage", c.Usage.Followed().Validate())
	wrong.Add("usage.comparison", c.Usage.Comparison.Validate())
	checkError(wrong, "usage.unbilled.free", freeusage.Answers(c.Usage.Unbilled.Free).Validate())
	wrong.Check(c.Usage.CustomersQuery == "" || c.Usage.CustomersFrom == "", "usage.customers_query",
		"can't be used together with usage.customers_from: keep one of them")
	wrong.Check(c.Usage.KeepWindows >= 36*24*time.Hour, "usage.keep_windows",
		"%v: need 864h (36 days) or more, since Stripe takes usage of the last 35 days, "+
			"and weir needs its sums of those days to bill late usage", c.Usage.KeepWindows)
	c.Usage.Unbilled.validateChoices(wrong)
	for name, m := range sorted.Map(c.Usage.Meters) {
		at := setting.Path("usage.meters." + name)
		_, ok := c.Lanes[m.Lane]
		wrong.Check(ok, at+".lane", "there is no lane %s%s", m.Lane, setting.Text(setting.DidYouMean(m.Lane, slices.Collect(maps.Keys(c.Lanes)))))
		if ok && m.Feature != "" {
			_, known := c.Features(m.Lane)[m.Feature]
			wrong.Check(known, at+".feature", "%s isn't one of the features in lanes.%s.stripe.mapping",
				m.Feature, setting.Text(m.Lane))
		}
	}
}

func (c *Config) validateHTTP(wrong *setting.Problems) {
	h := &c.HTTP
	checkAddress(wrong, "http.listen", h.Listen)
	checkAddress(wrong, "http.webhooks", h.Webhooks)
	wrong.Check(h.Webhooks == "" || h.Webhooks != h.Listen, "http.webhooks", "%s is also http.listen: webhooks come from the internet, and need an address of their own", h.Webhooks)
}

func checkAddress(wrong *setting.Problems, path setting.Path, address string) {
	_, _, err := net.SplitHostPort(address)
	wrong.Check(address == "" || err == nil, path, "%s is not an address: write host:port, such as 127.0.0.1:9464, or off", address)
}

// checkError adds an error as the problem of a setting, unless it is nil.
func checkError(wrong *setting.Problems, path setting.Path, err error) {
	wrong.Check(err == nil, path, "%v", err)
}
