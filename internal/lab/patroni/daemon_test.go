//go:build linux

package patroni

import (
	"os"
	"os/exec"
	"os/user"
	"path/filepath"
	"runtime"
	"strconv"
	"strings"
	"syscall"
	"testing"
)

// path has the folders of Debian's programs.
const path = "/usr/local/bin:/usr/bin:/usr/sbin:/bin"

// installed returns where a program is, or skips the test.
func installed(t *testing.T, program string) string {
	for _, name := range []string{program, "/usr/sbin/" + program} {
		if found, err := exec.LookPath(name); err == nil {
			return found
		}
	}
	t.Skipf("needs %s (Debian and Ubuntu: apt-get install patroni python3-etcd etcd-server haproxy)", program)
	return ""
}

// folder is where daemons keep their files. Under root they run as the user postgres, who owns it.
type folder struct {
	t    *testing.T
	path string
	as   *syscall.Credential // nil: the current user
}

func newFolder(t *testing.T) *folder {
	parent := "/dev/shm" // etcd and pg_basebackup wait for the disk
	var free syscall.Statfs_t
	if syscall.Statfs(parent, &free) != nil || free.Bavail*uint64(free.Bsize) < 4<<30 {
		parent = ""
	}
	dir, err := os.MkdirTemp(parent, "weir-patroni-")
	check(t, err)
	t.Cleanup(func() { check(t, os.RemoveAll(dir)) })
	f := &folder{t: t, path: dir}
	if os.Geteuid() == 0 {
		u, err := user.Lookup("postgres")
		check(t, err)
		uid, _ := strconv.Atoi(u.Uid)
		gid, _ := strconv.Atoi(u.Gid)
		check(t, os.Chown(dir, uid, gid))
		f.as = &syscall.Credential{Uid: uint32(uid), Gid: uint32(gid)}
	}
	return f
}

// write creates a file, and returns its path.
func (f *folder) write(name, text string) string {
	file := filepath.Join(f.path, name)
	check(f.t, os.WriteFile(file, []byte(text), 0o644))
	return file
}

// daemon is a process that ends with the test.
type daemon struct {
	*os.Process
	ended chan struct{}
}

// start runs a program. If the test fails, the end of its log is printed.
func (f *folder) start(name, program string, args ...string) *daemon {
	log, err := os.CreateTemp(f.path, name+"-*.log")
	check(f.t, err)
	defer log.Close()
	c := exec.Command(installed(f.t, program), args...)
	c.Dir, c.Stdout, c.Stderr = f.path, log, log
	c.Env = []string{"PATH=" + path, "HOME=" + f.path, "LC_ALL=C.UTF-8", "TZ=UTC"}
	c.SysProcAttr = &syscall.SysProcAttr{Setsid: true, Pdeathsig: syscall.SIGTERM, Credential: f.as} // Patroni then stops its server
	d := &daemon{ended: make(chan struct{})}
	started := make(chan error)
	go func() {
		runtime.LockOSThread() // the signal is sent when the thread that started the process ends
		defer close(d.ended)
		err := c.Start()
		if started <- err; err == nil {
			c.Wait() //nolint:errcheck // the log says more
		}
	}()
	check(f.t, <-started)
	d.Process = c.Process
	f.t.Cleanup(func() {
		if text, err := os.ReadFile(log.Name()); err == nil && f.t.Failed() {
			f.t.Logf("the log of %s ends:\n%s", name, text[max(0, len(text)-2500):])
		}
		d.kill()
	})
	return d
}

func (d *daemon) kill() {
	d.Kill() //nolint:errcheck // it may have ended
	<-d.ended
}

// server returns the running processes of the server of a data folder, the postmaster first.
func server(data string) (pids []int) {
	text, _ := os.ReadFile(filepath.Join(data, "postmaster.pid"))
	postmaster, _, _ := strings.Cut(string(text), "\n")
	if line, _ := os.ReadFile("/proc/" + postmaster + "/cmdline"); postmaster == "" || !strings.Contains(string(line), data) {
		return nil
	}
	pid, _ := strconv.Atoi(postmaster)
	pids = append(pids, pid)
	all, _ := filepath.Glob("/proc/[0-9]*/status")
	for _, file := range all {
		if status, _ := os.ReadFile(file); strings.Contains(string(status), "\nPPid:\t"+postmaster+"\n") {
			pid, _ := strconv.Atoi(filepath.Base(filepath.Dir(file)))
			pids = append(pids, pid)
		}
	}
	return pids
}

// signal sends a signal to processes, of which some may have ended.
func signal(s syscall.Signal, pids ...int) {
	for _, pid := range pids {
		syscall.Kill(pid, s) //nolint:errcheck // see above
	}
}
