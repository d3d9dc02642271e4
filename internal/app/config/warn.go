package config

import (
	"cmp"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/weir-relay/weir/exporter"
	"github.com/weir-relay/weir/internal/base/setting"
	"github.com/weir-relay/weir/internal/base/sorted"
	"github.com/weir-relay/weir/internal/base/units"
	"github.com/weir-relay/weir/machine"
)

// Warnings returns settings that are valid, but probably a mistake.
func (c *Config) Warnings() []string {
	out := c.databaseWarnings()
	warn := func(path, format string, args ...any) {
		out = append(out, path+": "+fmt.Sprintf(format, args...))
	}
	c.warnTracing(warn)
	c.warnHeld(warn)
	c.warnSQL(warn)
	warnFile("http.console.key_file", c.HTTP.Console.KeyFile, warn)
	if c.Replication.MaxRetainedWAL == 0 {
		warn("replication.max_retained_wal", "is off: while no relay reads the replication slot, Postgres keeps all its WAL, "+
			"until its disk is full. Set a size here, or set max_slot_wal_keep_size in Postgres")
	}
	if host, _, err := net.SplitHostPort(c.HTTP.Listen); err == nil && !setting.Loopback(host) {
		warn("http.listen", "other machines can reach %s without a password: only allow this in a network that you trust", c.HTTP.Listen)
	}
	if c.HTTP.Webhooks != "" && !c.anyLane(c.takesReports) {
		warn("http.webhooks", "has no effect, because no lane has a stripe.webhook_secret")
	}
	for name := range sorted.Map(c.Lanes) {
		c.warnLane(name, c.Lanes[name], warn)
		c.warnRetention(name, warn)
	}
	c.warnTableOrder(warn)
	if need := len(c.Lanes) + 2; c.Database.PoolSize < need {
		warn("database.pool_size", "%d is too small for %s, which would wait for each other's connections: use at least %d",
			c.Database.PoolSize, units.Plural(len(c.Lanes), "lane"), need)
	}
	return out
}

func (c *Config) warnLane(name string, l *Lane, warn warner) {
	at := "lanes." + name
	if l.Type == "null" {
		warn(at+".type", "is null: items are accepted without being sent, and never billed. "+
			"Choose another type, unless you mean to discard them")
	}
	section := at + "." + l.Type
	for _, s := range c.settings {
		other := strings.HasPrefix(s.path, at+".") && !strings.HasPrefix(s.path, section+".") && strings.Count(s.path, ".") > 2
		if other {
			warn(s.path, "has no effect, because %s.type is %s", at, l.Type)
		}
	}
	if timeout := c.timeout(name); c.Relay.ShutdownGrace < timeout {
		warn("relay.shutdown_grace", "%v is shorter than %s.timeout (%v): a shutdown may interrupt a call, "+
			"whose item is then delayed until policy.lease has passed. Make the grace at least as long as the timeout",
			units.Duration(c.Relay.ShutdownGrace), section, units.Duration(timeout))
	}
	if d, ok := l.Settings.(exporter.Doubtful); ok {
		var doubts setting.Problems
		if err := d.Warnings(); errors.As(err, &doubts) {
			for _, p := range doubts {
				warn(section+"."+string(p.Path), "%s", p)
			}
		} else if err != nil {
			warn(section, "%v", err)
		}
	}
	if c.Account(name).streams && !c.readsReports(name) {
		warn(section+".stream", "is true, but nothing reads Stripe's error reports, "+
			"so weir wouldn't learn which events Stripe drops: set poll_error_reports to true, or set up their webhook")
	}
	if c.Account(name).webhooks && c.HTTP.Webhooks == "" {
		warn(section+".webhook_secret", "has no effect, because http.webhooks is off")
	}
}

// warnTableOrder warns of an outbox table whose order its lane only seems to keep.
func (c *Config) warnTableOrder(warn warner) {
	for name, entry := range sorted.Map(c.Subscriptions) {
		for itemName, item := range sorted.Map(entry.Items) {
			lane := cmp.Or(item.Lane, itemName)
			if l := c.Lanes[lane]; l != nil && l.Order == machine.PerSource {
				warn("lanes."+lane+".order", "is per_source, but the items of subscriptions.%s have no source, so they are sent "+
					"in any order: use per_key, with that entry's order_key", name)
			}
		}
	}
}

// databaseWarnings checks the connections to all databases that the settings are for, and says each kind of warning once.
func (c *Config) databaseWarnings() (out []string) {
	all := []*Config{c}
	if c.label == "" {
		for _, label := range c.labels {
			all = append(all, c.For(label))
		}
	}
	type kind struct{ path, format string }
	var kinds []kind
	first, labels := map[kind]string{}, map[kind][]string{}
	for _, one := range all {
		one.warnConnections(func(path, format string, args ...any) {
			k := kind{path, format}
			if labels[k] = append(labels[k], one.label); first[k] == "" {
				kinds, first[k] = append(kinds, k), one.Advise(path+": "+fmt.Sprintf(format, args...))
			}
		})
	}
	for _, k := range kinds {
		text := first[k]
		if others := labels[k][1:]; len(others) > 0 {
			text += " (likewise for " + Some(others) + ")"
		}
		out = append(out, text)
	}
	return out
}

// warnConnections checks the encryption and the roles of the connections to one database.
func (c *Config) warnConnections(warn warner) {
	d := &c.Database
	if pooled := poolerSign(d.ReplicationURL); c.Replication.Enabled && pooled != "" {
		warn("database.replication_url", "%s looks like a pooler, which doesn't pass on replication: use the server's own address", pooled)
	}
	if hosts := unverified(c.HTTP.Console.DatabaseURL); len(hosts) > 0 {
		warn("http.console.database_url", unprotected, strings.Join(hosts, ", "))
	}
	if hosts := unverified(d.URL); len(hosts) > 0 {
		warn("database.url", unprotected, strings.Join(hosts, ", "))
	}
	if !c.Replication.Enabled || d.URL == "" {
		return
	}
	if hosts := unverified(d.ReplicationURL); len(hosts) > 0 && d.ReplicationURL != d.URL {
		warn("database.replication_url", unprotected, strings.Join(hosts, ", "))
	}
	relay, err := pgx.ParseConfig(d.URL.Reveal())
	stream, err2 := pgx.ParseConfig(d.ReplicationURL.Reveal())
	if err == nil && err2 == nil && relay.User == stream.User {
		warn("database.replication_url", "uses the same role as database.url, %s. REPLICATION lets a role read the whole server, "+
			"so use one that has no other privilege: CREATE ROLE weir_stream LOGIN REPLICATION PASSWORD '…'", relay.User)
	}
}

const unprotected = "somebody in the network may read and change the traffic with %s: add sslmode=verify-full, and sslrootcert if the server's " +
	"certificate is self-signed; the default and sslmode=require encrypt, but don't verify the server"

// unverified returns the hosts of a connection string whose certificates aren't verified. Connections on this machine need none.
func unverified(dsn DSN) []string {
	pg, err := pgx.ParseConfig(dsn.Reveal())
	if dsn == "" || err != nil {
		return nil
	}
	var out []string
	ways := append([]*pgconn.FallbackConfig{{Host: pg.Host, Port: pg.Port, TLSConfig: pg.TLSConfig}}, pg.Fallbacks...)
	for _, way := range ways {
		// With verify-ca, the driver verifies the certificate in VerifyPeerCertificate.
		verified := way.TLSConfig != nil && (!way.TLSConfig.InsecureSkipVerify || way.TLSConfig.VerifyPeerCertificate != nil)
		network, _ := pgconn.NetworkAddress(way.Host, way.Port)
		if !verified && network != "unix" && !setting.Loopback(way.Host) && !slices.Contains(out, way.Host) {
			out = append(out, way.Host)
		}
	}
	return out
}

// poolerSign returns the part of the address that looks like a connection pooler's, or "".
func poolerSign(dsn DSN) string {
	pg, err := pgx.ParseConfig(dsn.Reveal())
	if dsn == "" || err != nil {
		return ""
	}
	if pg.Port == 6432 {
		return "port 6432"
	}
	for _, sign := range []string{"pooler", "pgbouncer", "pgcat", "odyssey"} {
		if strings.Contains(pg.Host, sign) {
			return pg.Host
		}
	}
	return ""
}
