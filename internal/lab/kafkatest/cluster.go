// Package kafkatest gives tests a private cluster of Apache Kafka. It listens on this machine only, and ends with the
// test.
//
//	cluster := kafkatest.Start(t, 1)
//	cluster.CreateTopic(t, "usage", kafkatest.Topic{Partitions: 3})
//	// send to cluster.Addresses()
//	records := cluster.Records(t, "usage")
//
// The script .ci/kafka installs the brokers' classes, and the program kafka-java, which must be on the PATH.
package kafkatest

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/weir-relay/weir/internal/trial/process"
)

// java runs Java with Kafka's classes.
const java = "kafka-java"

// patience is how long a test waits for the brokers, on a busy machine.
const patience = 5 * time.Minute

// Cluster is a running cluster.
type Cluster struct {
	// Brokers are in the order of their ids, which begin at 0. The last one is also the only controller, so harm the
	// others.
	Brokers []*Broker
}

// Broker is one process of a cluster.
type Broker struct {
	Address string // host:port
	// OAuthAddress asks for a login by OAUTHBEARER with an unsigned JWT, and for another one when that expires.
	OAuthAddress string

	folder  string
	process *process.Relay
}

// Start starts so many brokers, and returns when all take requests. Each of the settings is a line for all of them,
// such as "producer.id.expiration.ms=1000". Without Kafka or with -short, it skips the test.
func Start(t testing.TB, brokers int, settings ...string) *Cluster {
	t.Helper()
	if testing.Short() {
		t.Skip("needs a broker: make test-all runs it")
	}
	if _, err := exec.LookPath(java); err != nil {
		t.Skip("needs Apache Kafka: run .ci/kafka FOLDER, and put FOLDER/bin on the PATH")
	}
	c := new(Cluster)
	controller := freeAddress(t)
	for id := range brokers {
		b := &Broker{Address: freeAddress(t), OAuthAddress: freeAddress(t), folder: t.TempDir()}
		c.Brokers = append(c.Brokers, b)
		lines := append(b.settings(id, brokers-1, controller), settings...)
		if err := os.WriteFile(filepath.Join(b.folder, "settings"), []byte(strings.Join(lines, "\n")), 0o600); err != nil {
			t.Fatal(err)
		}
		b.format(t)
	}
	for _, b := range c.Brokers {
		b.launch(t)
		t.Cleanup(b.Kill)
	}
	for _, b := range c.Brokers {
		b.await(t)
	}
	return c
}

// Replace kills the brokers, and starts empty ones at their addresses. The cluster's id stays, as in a container's image.
func (c *Cluster) Replace(t testing.TB) {
	t.Helper()
	for _, b := range c.Brokers {
		b.Kill()
		b.format(t)
	}
	for _, b := range c.Brokers {
		b.launch(t)
	}
	for _, b := range c.Brokers {
		b.await(t)
	}
}

// Addresses returns the host:port of each broker.
func (c *Cluster) Addresses() []string {
	var addresses []string
	for _, b := range c.Brokers {
		addresses = append(addresses, b.Address)
	}
	return addresses
}

func freeAddress(t testing.TB) string {
	t.Helper()
	address, err := process.FreeAddress()
	if err != nil {
		t.Fatal(err)
	}
	return address
}

func (b *Broker) settings(id, controllerID int, controller string) []string {
	roles := "broker"
	listeners := "PLAINTEXT://" + b.Address + ",SASL_PLAINTEXT://" + b.OAuthAddress
	if id == controllerID {
		roles += ",controller"
		listeners += ",CONTROLLER://" + controller
	}
	return []string{
		fmt.Sprintf("node.id=%d", id),
		"process.roles=" + roles,
		"listeners=" + listeners,
		fmt.Sprintf("controller.quorum.voters=%d@%s", controllerID, controller),
		"controller.listener.names=CONTROLLER",
		"listener.security.protocol.map=PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,SASL_PLAINTEXT:SASL_PLAINTEXT",
		"sasl.enabled.mechanisms=OAUTHBEARER",
		"listener.name.sasl_plaintext.oauthbearer.sasl.jaas.config=" +
			`org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule required unsecuredLoginStringClaim_sub="broker";`,
		"connections.max.reauth.ms=3600000",
		"log.dirs=" + filepath.Join(b.folder, "data"),
		"auto.create.topics.enable=false",
		"offsets.topic.replication.factor=1",
		"offsets.topic.num.partitions=1",
		"log.cleaner.dedupe.buffer.size=2097152", // the default is half of the heap
	}
}

// java starts a Java process that starts quickly, and needs little memory.
func (b *Broker) java(t testing.TB, arguments ...string) *process.Relay {
	t.Helper()
	output, err := os.Create(filepath.Join(b.folder, "output"))
	if err != nil {
		t.Fatal(err)
	}
	defer output.Close()
	options := []string{"-Xmx256m", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-XX:-UsePerfData", "-Djava.io.tmpdir=" + b.folder}
	command := exec.Command(java, append(options, arguments...)...)
	command.Dir = b.folder
	command.Stdout = output
	command.Stderr = output
	started, err := process.StartOther(command)
	if err != nil {
		t.Fatalf("start Kafka: %v", err)
	}
	return started
}

// output returns what the latest process has printed.
func (b *Broker) output() []byte {
	text, _ := os.ReadFile(filepath.Join(b.folder, "output")) // it only explains another error
	return text
}

// format gives the broker an empty data folder.
func (b *Broker) format(t testing.TB) {
	t.Helper()
	if err := os.RemoveAll(filepath.Join(b.folder, "data")); err != nil {
		t.Fatal(err)
	}
	format := b.java(t, "kafka.tools.StorageTool", "format", "--cluster-id", "d2Vpci10ZXN0LWthZmthLg", "--config", "settings")
	if err := format.Wait(); err != nil {
		t.Fatalf("format Kafka's storage: %v:\n%s", err, b.output())
	}
}

func (b *Broker) launch(t testing.TB) { b.process = b.java(t, "kafka.Kafka", "settings") }

// await waits until the broker answers.
func (b *Broker) await(t testing.TB) {
	t.Helper()
	client, err := kgo.NewClient(kgo.SeedBrokers(b.Address))
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	err = b.process.AwaitEvery(ctx, 100*time.Millisecond, func() (bool, error) { return client.Ping(ctx) == nil, nil })
	if err != nil {
		t.Fatalf("start Kafka: %v:\n%s", err, b.output())
	}
}

// Kill ends the broker at once, as a crash does.
func (b *Broker) Kill() {
	b.signal(syscall.SIGKILL)
	_ = b.process.Wait() // the signal is its error
}

// Stop shuts the broker down in order: it first hands its partitions to other replicas.
func (b *Broker) Stop() {
	b.signal(syscall.SIGTERM)
	_ = b.process.Wait() // the signal is its error
}

// Restart starts the broker again after Kill or Stop, and returns when it takes requests.
func (b *Broker) Restart(t testing.TB) {
	t.Helper()
	b.launch(t)
	b.await(t)
}

// Freeze halts the broker's process. Its port still takes connections, but nothing answers until thaw is called.
func (b *Broker) Freeze() (thaw func()) {
	b.signal(syscall.SIGSTOP)
	return func() { b.signal(syscall.SIGCONT) }
}

func (b *Broker) signal(s os.Signal) {
	b.process.Signal(s) //nolint:errcheck // it only fails if the process has ended
}
