package proxy

import (
	"bytes"
	"crypto/rand"
	"io"
	"net"
	"slices"
	"testing"
	"time"
)

// connectAt returns both ends of a connection through a proxy with a distance.
func connectAt(tb testing.TB, distance time.Duration) (p *Proxy, client, server net.Conn) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	must(tb, err)
	defer listener.Close()
	p, err = New(listener.Addr().String())
	must(tb, err)
	tb.Cleanup(p.Close)
	p.SetDistance(distance)
	client, err = net.Dial("tcp", p.Address())
	must(tb, err)
	tb.Cleanup(func() { client.Close() })
	server, err = listener.Accept()
	must(tb, err)
	tb.Cleanup(func() { server.Close() })
	return p, client, server
}

func echo(server net.Conn) { _, _ = io.Copy(server, server) }

func roundTrip(tb testing.TB, client net.Conn) time.Duration {
	began := time.Now()
	_, err := client.Write([]byte{1})
	must(tb, err)
	_, err = client.Read(make([]byte, 1))
	must(tb, err)
	return time.Since(began)
}

func TestNoRoundTripIsShorterThanTheDistance(t *testing.T) {
	const distance = 3 * time.Millisecond
	_, client, server := connectAt(t, distance)
	go echo(server)
	for range 10 {
		if took := roundTrip(t, client); took < distance {
			t.Errorf("a round trip took %v, want at least %v", took, distance)
		}
	}
}

// The bytes make at least 512 pieces. If each waited for the one before, they would take 51 seconds.
func TestDistanceKeepsOrderAndRate(t *testing.T) {
	_, client, server := connectAt(t, 200*time.Millisecond)
	sent := make([]byte, 16<<20)
	_, err := rand.Read(sent)
	must(t, err)
	go func() {
		defer client.Close() // while pieces are on their way
		_, _ = client.Write(sent)
	}()
	must(t, server.SetDeadline(time.Now().Add(30*time.Second)))
	got, err := io.ReadAll(server)
	must(t, err)
	if !bytes.Equal(got, sent) {
		t.Errorf("%d bytes have arrived, which aren't the %d that were sent", len(got), len(sent))
	}
}

// BenchmarkDistance reports what a round trip really takes.
func BenchmarkDistance(b *testing.B) {
	for _, distance := range []time.Duration{0, time.Millisecond, 2 * time.Millisecond} {
		b.Run(distance.String(), func(b *testing.B) {
			_, client, server := connectAt(b, distance)
			go echo(server)
			var took []time.Duration
			for b.Loop() {
				took = append(took, roundTrip(b, client))
			}
			slices.Sort(took)
			b.ReportMetric(float64(took[len(took)/2].Microseconds()), "p50-µs")
		})
	}
}
