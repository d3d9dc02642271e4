package proxy

import (
	"os"
	"time"

	"golang.org/x/sys/unix"
)

// fineTimer sleeps for fractions of a millisecond. In an idle process, Go's own timers round up to whole ones, which
// would double a round trip of 1 ms. It reads a timerfd(2), so a sleeper holds no thread.
type fineTimer struct {
	descriptor int
	file       *os.File
}

func newFineTimer() (*fineTimer, error) {
	descriptor, err := unix.TimerfdCreate(unix.CLOCK_MONOTONIC, unix.TFD_NONBLOCK|unix.TFD_CLOEXEC)
	if err != nil {
		return nil, err
	}
	return &fineTimer{descriptor: descriptor, file: os.NewFile(uintptr(descriptor), "timer")}, nil
}

func (t *fineTimer) sleep(d time.Duration) {
	if d <= 0 { // zero would disarm the timer
		return
	}
	once := unix.ItimerSpec{Value: unix.NsecToTimespec(int64(d))}
	if err := unix.TimerfdSettime(t.descriptor, 0, &once, nil); err != nil {
		time.Sleep(d)
		return
	}
	var expirations [8]byte
	if _, err := t.file.Read(expirations[:]); err != nil {
		time.Sleep(d)
	}
}

func (t *fineTimer) close() { t.file.Close() }
