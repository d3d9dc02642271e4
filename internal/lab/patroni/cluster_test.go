//go:build linux

package patroni

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/jackc/pgx/v5"
	"go.yaml.in/yaml/v3"

	"github.com/weir-relay/weir/internal/base/wait"
	"github.com/weir-relay/weir/internal/trial/postgres"
	"github.com/weir-relay/weir/internal/trial/process"
)

func address(t *testing.T) string {
	a, err := process.FreeAddress()
	check(t, err)
	return a
}

// ask sends a request, and returns an error unless the status is 200.
func ask(t *testing.T, method, url, body string) error {
	ctx, cancel := brief(t)
	defer cancel()
	request, err := http.NewRequestWithContext(ctx, method, "http://"+url, strings.NewReader(body))
	check(t, err)
	response, err := http.DefaultClient.Do(request)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	said, err := io.ReadAll(response.Body)
	if response.StatusCode != http.StatusOK {
		return fmt.Errorf("%s: %s: %s", url, response.Status, said)
	}
	return err
}

// startEtcd returns the address of an etcd, which clusters may share.
func startEtcd(t *testing.T) string {
	clients, peers := address(t), "http://"+address(t)
	newFolder(t).start("etcd", "etcd", "--listen-client-urls", "http://"+clients, "--advertise-client-urls", "http://"+clients,
		"--listen-peer-urls", peers, "--initial-advertise-peer-urls", peers, "--initial-cluster", "default="+peers)
	await(t, "etcd answers", func() error { return ask(t, "GET", clients+"/health", "") })
	return clients
}

// cluster is two members of Patroni, and HAProxy before them.
type cluster struct {
	*folder
	primary, standby *member
	proxy            string // HAProxy's port for the primary
	password         string // of every role
}

type member struct {
	name, postgres, api string
	data, config        string // paths
	patroni             *daemon
}

const memberYAML = `
scope: %[1]s
name: %[2]s
etcd3: {host: %[3]q}
restapi: {listen: %[4]q, connect_address: %[4]q}
watchdog: {mode: 'off'}
postgresql:
  listen: %[5]q
  connect_address: %[5]q
  data_dir: %[6]q
  bin_dir: %[7]q
  pgpass: %[6]s.pgpass
  authentication:
    superuser: {username: postgres, password: %[8]s}
    replication: {username: replicator, password: %[8]s}
  basebackup: {checkpoint: fast}
  parameters: {unix_socket_directories: '', fsync: 'off', shared_buffers: 16MB}
  pg_hba: [host all all 127.0.0.1/32 scram-sha-256, host replication replicator 127.0.0.1/32 scram-sha-256]
bootstrap:
  initdb: [{encoding: UTF8}, {locale: C}, no-sync, data-checksums]
  dcs:
    loop_wait: 2
    maximum_lag_on_failover: 1000000000
    %[9]s
`

// startCluster returns when the standby streams.
func startCluster(t *testing.T, etcd string, bin postgres.Binaries) *cluster {
	c := &cluster{folder: newFolder(t), proxy: address(t), password: rand.Text()}
	shared := strings.ReplaceAll(documented(t, "postgresql:"), "\n", "\n    ")
	proxy := strings.Replace(documented(t, "defaults"), "bind :5000", "bind "+c.proxy, 1)
	join := func(name string) *member {
		m := &member{name: name, postgres: address(t), api: address(t), data: filepath.Join(c.path, name)}
		m.config = c.write(name+".yaml", fmt.Sprintf(memberYAML, filepath.Base(c.path), name, etcd, m.api, m.postgres, m.data, bin.Dir, c.password, shared))
		proxy = strings.Replace(proxy, name+":5432 check port 8008", m.postgres+" check port "+strings.TrimPrefix(m.api, "127.0.0.1:"), 1)
		t.Cleanup(func() { // after Patroni has ended
			check(t, wait.Until(context.Background(), pace, func() (bool, error) {
				left := server(m.data)
				signal(syscall.SIGQUIT, left...)
				signal(syscall.SIGCONT, left...)
				return left == nil, nil
			}))
		})
		return m
	}
	c.primary, c.standby = join("first"), join("second")
	if strings.Count(proxy, "127.0.0.1") != 3 {
		t.Fatalf("HAProxy's three addresses aren't all on loopback:\n%s", proxy)
	}
	c.start("haproxy", "haproxy", "-db", "-f", c.write("haproxy.cfg", "global\n    maxconn 200\n    nbthread 1\n"+proxy+"\n"))
	c.boot(c.primary)
	c.awaitPrimary()
	await(t, "the database is created", func() error { return c.query(c.primary, "postgres", `CREATE DATABASE app`) })
	c.boot(c.standby)
	c.awaitStandby()
	return c
}

func (c *cluster) boot(m *member) { m.patroni = c.start(m.name, "patroni", m.config) }

// editConfig adds to the shared configuration, as patronictl edit-config does.
func (c *cluster) editConfig(text string) {
	var more map[string]any
	check(c.t, yaml.Unmarshal([]byte(text), &more))
	body, err := json.Marshal(more)
	check(c.t, err)
	await(c.t, "Patroni has the configuration", func() error { return ask(c.t, "PATCH", c.primary.api+"/config", string(body)) })
}

func (c *cluster) url(role, hosts, database string) string {
	return fmt.Sprintf("postgres://%s:%s@%s/%s?sslmode=disable", role, c.password, hosts, database)
}

// query runs a statement on a member, and scans its row if there is somewhere to put it.
func (c *cluster) query(m *member, database, sql string, into ...any) error {
	ctx, cancel := brief(c.t)
	defer cancel()
	conn, err := pgx.Connect(ctx, c.url("postgres", m.postgres, database))
	if err != nil {
		return err
	}
	defer conn.Close(ctx)
	if len(into) == 0 {
		_, err = conn.Exec(ctx, sql)
		return err
	}
	return conn.QueryRow(ctx, sql).Scan(into...)
}

// holds returns an error unless a condition is true on a member.
func (c *cluster) holds(m *member, condition string) error {
	var yes bool
	if err := c.query(m, "app", `SELECT (`+condition+`) IS TRUE`, &yes); err != nil || yes {
		return err
	}
	return fmt.Errorf("not true on %s: %s", m.name, condition)
}

func (c *cluster) awaitPrimary() {
	await(c.t, c.primary.name+" is the primary", func() error { return ask(c.t, "GET", c.primary.api+"/primary", "") })
}

// awaitStandby waits until the standby streams, and has all that the primary has now.
func (c *cluster) awaitStandby() {
	var end string
	check(c.t, c.query(c.primary, "app", `SELECT pg_current_wal_lsn()::text`, &end))
	await(c.t, c.standby.name+" is a standby", func() error {
		return errors.Join(ask(c.t, "GET", c.standby.api+"/replica", ""), c.holds(c.primary,
			`SELECT bool_or(replay_lsn >= '`+end+`') FROM pg_stat_replication WHERE usename = 'replicator' AND state = 'streaming'`))
	})
}

// switchOver returns when the standby has become the primary.
func (c *cluster) switchOver() {
	await(c.t, "Patroni has switched over", func() error {
		if ask(c.t, "GET", c.standby.api+"/primary", "") == nil {
			return nil
		}
		return ask(c.t, "POST", c.primary.api+"/switchover", fmt.Sprintf(`{"leader": %q, "candidate": %q}`, c.primary.name, c.standby.name))
	})
	c.primary, c.standby = c.standby, c.primary
	c.awaitPrimary()
}

// cutOff halts the process that sends WAL to the standby, so that a failover loses all commits from now on.
func (c *cluster) cutOff() {
	var sender int
	check(c.t, c.query(c.primary, "app", `SELECT pid FROM pg_stat_replication WHERE usename = 'replicator' AND state = 'streaming'`, &sender))
	signal(syscall.SIGSTOP, sender)
}

// failOver kills all processes of the primary, and returns when the standby has become the primary.
func (c *cluster) failOver() {
	c.primary.patroni.kill()
	signal(syscall.SIGSTOP, server(c.primary.data)[0]) // so that it starts no more backends
	signal(syscall.SIGKILL, server(c.primary.data)...)
	check(c.t, os.Remove(filepath.Join(c.primary.data, "postmaster.pid"))) // in a container, nobody may reap the postmaster
	c.primary, c.standby = c.standby, c.primary
	c.awaitPrimary()
}
