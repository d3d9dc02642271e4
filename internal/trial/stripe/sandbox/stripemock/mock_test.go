package stripemock

import (
	"cmp"
	"fmt"
	"net"
	"net/http"
	"os"
	"os/exec"
	"sync"
	"testing"
	"time"
)

const program = "WEIR_TEST_STRIPE_MOCK"

// mock is the stripe-mock that the tests share: the first one starts it, TestMain stops it.
var mock struct {
	once    sync.Once
	url     string
	why     string // it isn't there; "" where it is
	process *exec.Cmd
}

func TestMain(m *testing.M) {
	code := m.Run()
	if mock.process != nil {
		mock.process.Process.Kill() //nolint:errcheck // it may have ended by itself
		mock.process.Wait()         //nolint:errcheck // killed
	}
	os.Exit(code)
}

// stripeMock returns the address of a running stripe-mock, or skips the test.
func stripeMock(t *testing.T) string {
	t.Helper()
	mock.once.Do(func() {
		if err := startMock(); err != nil {
			mock.why = err.Error()
		}
	})
	if mock.why != "" && os.Getenv(program) != "" {
		t.Fatalf("%s: %s", program, mock.why)
	}
	if mock.why != "" {
		t.Skipf("without stripe-mock there is nothing to compare with: %s", mock.why)
	}
	return mock.url
}

func startMock() error {
	path, err := mockProgram()
	if err != nil {
		return err
	}
	plain, err := freeAddress()
	if err != nil {
		return err
	}
	encrypted, err := freeAddress() // with none given it would listen on all interfaces
	if err != nil {
		return err
	}
	process := exec.Command(path, "-http-addr", plain, "-https-addr", encrypted)
	if err := process.Start(); err != nil {
		return fmt.Errorf("start %s: %w", path, err)
	}
	mock.process, mock.url = process, "http://"+plain
	return waitFor(mock.url)
}

// mockProgram is the program's path. make test-all installs it.
func mockProgram() (string, error) { return exec.LookPath(cmp.Or(os.Getenv(program), "stripe-mock")) }

func freeAddress() (string, error) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return "", err
	}
	defer l.Close()
	return l.Addr().String(), nil
}

func waitFor(url string) error {
	deadline := time.After(30 * time.Second)
	tick := time.NewTicker(20 * time.Millisecond)
	defer tick.Stop()
	for {
		response, err := http.Get(url)
		if err == nil {
			return response.Body.Close()
		}
		select {
		case <-deadline:
			return fmt.Errorf("stripe-mock doesn't answer: %w", err)
		case <-tick.C:
		}
	}
}
