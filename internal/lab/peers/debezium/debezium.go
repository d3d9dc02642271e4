package main

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"github.com/weir-relay/weir/internal/trial/process"
)

// connectorSettings send the plain table through Debezium's outbox router.
const connectorSettings = `
name=peers
connector.class=io.debezium.connector.postgresql.PostgresConnector
plugin.name=pgoutput
database.hostname=127.0.0.1
database.port=%d
database.dbname=postgres
database.user=postgres
database.password=%s
snapshot.mode=no_data
table.include.list=public.outbox
publication.autocreate.mode=filtered
topic.prefix=peers
transforms=router
transforms.router.type=io.debezium.transforms.outbox.EventRouter
transforms.router.table.field.event.key=tenant
transforms.router.route.by.field=kind
transforms.router.route.topic.replacement=%s
`

// workerSettings are those of Kafka Connect.
const workerSettings = `
bootstrap.servers=%s
listeners=http://%s
key.converter=org.apache.kafka.connect.storage.StringConverter
value.converter=org.apache.kafka.connect.storage.StringConverter
plugin.discovery=service_load
`

const (
	connectorTuning = "poll.interval.ms=1\nmax.batch.size=4096\nmax.queue.size=16384\n"
	workerTuning    = "producer.linger.ms=0\nproducer.batch.size=262144\n"
	offsetTuning    = "offset.flush.interval.ms=1000\n"
	offsetFile      = "offsets"
)

// debezium runs in Kafka Connect, or for a webhook in Webhook.java.
type debezium struct {
	turn         *turn
	classAndArgs []string
	running      jvm
}

func (d *debezium) prepare(context.Context) error {
	t := d.turn
	database := t.pool.Config().ConnConfig
	connector := fmt.Sprintf(connectorSettings, database.Port, database.Password, t.topic)
	offsets := "offset.storage.file.filename=" + filepath.Join(t.home, offsetFile) + "\n"
	if t.arm.tuned {
		connector += connectorTuning
		offsets += offsetTuning
	}
	if t.arm.destination == webhook {
		d.classAndArgs = []string{"Webhook", "engine.properties", t.topic, t.address}
		return writeFiles(t.home, map[string]string{"engine.properties": connector + offsets})
	}
	worker := fmt.Sprintf(workerSettings, t.address, t.listen) + offsets
	if t.arm.tuned {
		worker += workerTuning
	}
	d.classAndArgs = []string{"org.apache.kafka.connect.cli.ConnectStandalone", "worker.properties", "connector.properties"}
	return writeFiles(t.home, map[string]string{"worker.properties": worker, "connector.properties": connector})
}

func (d *debezium) start() (_ *process.Relay, err error) {
	d.running, err = d.turn.java.start(d.turn.home, d.classAndArgs...)
	return d.running.Relay, err
}

func (d *debezium) warmUp(ctx context.Context) error {
	t := d.turn
	if err := t.warmUpWithBacklog(ctx, t.warmItems); err != nil {
		return err
	}
	share, err := d.running.warmUp(t.warmLimit, func() error {
		_, err := t.flowFor(ctx, 1000, 2*time.Second)
		return err
	})
	if err == nil && share >= warmShare {
		t.note("the JVM's compilers still used %.0f %% of a core after the warm-up; raise -warm", 100*share)
	}
	return err
}

// finished is always true: Debezium records nothing for an item.
func (d *debezium) finished(context.Context) (bool, error) { return true, nil }

// resumable reports whether an offset is stored. Without one, a restart would be a first start.
func (d *debezium) resumable() bool {
	_, err := os.Stat(filepath.Join(d.turn.home, offsetFile))
	return err == nil
}
