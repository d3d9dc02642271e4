package postgres

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/jackc/pgx/v5"
)

// asAccount runs a shell script as another user, which needs root.
func asAccount(t *testing.T, uid, gid int, script string) (string, error) {
	t.Helper()
	if os.Geteuid() != 0 {
		t.Skip("only root can be another user")
	}
	cmd := exec.Command("/bin/sh", "-c", script)
	cmd.Dir = "/"
	cmd.SysProcAttr = &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: uint32(uid), Gid: uint32(gid)}}
	said, err := cmd.CombinedOutput()
	return string(said), err
}

const nobody = 65534

func TestOthersGetNowhere(t *testing.T) {
	c := start(t, Options{})
	if got := query(t, c, `SELECT coalesce(string_agg(DISTINCT auth_method, ' '), '') FROM pg_hba_file_rules`); got != "scram-sha-256" {
		t.Errorf("pg_hba.conf lets in by %s, want scram-sha-256 alone", got)
	}
	if got := query(t, c, `SHOW unix_socket_directories`); got != "" {
		t.Errorf("there is a socket in %s: want none", got)
	}
	url := strings.Replace(c.URL("postgres"), ":"+c.password, "", 1)
	if conn, err := pgx.Connect(t.Context(), url); err == nil {
		conn.Close(t.Context())
		t.Error("connected without a password")
	}
	for what, script := range map[string]string{
		"connect over TCP":       fmt.Sprintf("%s -w -h 127.0.0.1 -p %d -U postgres -c 'SELECT 1'", c.bin.Path("psql"), c.Port()),
		"connect over a socket":  fmt.Sprintf("%s -w -h %s -p %d -U postgres -c 'SELECT 1'", c.bin.Path("psql"), c.Dir(), c.Port()),
		"list the folder":        "ls " + c.Dir(),
		"read the configuration": "cat " + filepath.Join(c.Dir(), configName),
		"read the log":           "cat " + c.Log(),
		"enter the data":         "cd " + c.dataDir(),
		"take the folder away":   "mv " + c.Dir() + " " + c.Dir() + "-mine",
	} {
		t.Run(what, func(t *testing.T) {
			if said, err := asAccount(t, nobody, nobody, script); err == nil {
				t.Errorf("nobody could: %s", said)
			}
		})
	}
}

// The account that the server runs as puts links wherever it may, and root goes on working in the folder: it writes,
// changes and removes nothing that is outside.
func TestLinksLeadNowhere(t *testing.T) {
	c := start(t, Options{})
	victims := sharedDir(t)
	file, folder := filepath.Join(victims, "file"), filepath.Join(victims, "folder")
	if err := os.Mkdir(folder, 0o700); err != nil {
		t.Fatal(err)
	}
	for _, path := range []string{file, filepath.Join(folder, "inner")} {
		if err := os.WriteFile(path, []byte("untouched"), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	before := describe(t, victims)

	var plant strings.Builder
	for _, name := range []string{"postgres.log", "postgresql.conf", "password", "lock", "lock.new", "standby.signal", "new",
		"data/postgresql.conf", "data/postgres.log", "data/password", "data/lock"} {
		// Some can't be planted, which is as good.
		fmt.Fprintf(&plant, "ln -sfn %s %s\n", file, filepath.Join(c.Dir(), name))
	}
	fmt.Fprintf(&plant, "ln -s %s %s\n", folder, filepath.Join(c.dataDir(), "away"))
	fmt.Fprintf(&plant, "mv %s %s-moved && ln -s %s %[1]s\n", c.Dir(), c.Dir(), folder)
	if said, err := asAccount(t, c.as.uid, c.as.gid, plant.String()); err == nil {
		t.Errorf("the server's account could replace the cluster's folder: %s", said)
	}
	if _, err := os.Lstat(filepath.Join(c.dataDir(), "away")); err != nil {
		t.Fatalf("nothing was planted: %v", err)
	}

	if err := c.Restart(t.Context()); err != nil {
		t.Error(err)
	}
	if err := c.configure(); err != nil {
		t.Error(err)
	}
	if err := c.Set(t.Context(), "work_mem", "5MB"); err != nil {
		t.Error(err)
	}
	if strings.Contains(c.LogTail(), "untouched") {
		t.Error("what a link points at was read as the log")
	}
	if standby, err := c.Standby(t.Context(), nil); err != nil {
		t.Error(err)
	} else if err := standby.Stop(); err != nil {
		t.Error(err)
	}
	if err := c.Stop(); err != nil {
		t.Error(err)
	}
	if after := describe(t, victims); after != before {
		t.Errorf("want\n%s\ngot\n%s", before, after)
	}
}

// A folder that a stranger made to look abandoned is his, with all that it points at.
func TestStrangersFoldersAreLeft(t *testing.T) {
	dir := sharedDir(t)
	if err := os.Chmod(dir, 0o777|os.ModeSticky); err != nil {
		t.Fatal(err)
	}
	theirs := filepath.Join(dir, folderPrefix+"theirs")
	if said, err := asAccount(t, nobody, nobody, fmt.Sprintf("mkdir %s && touch %[1]s/lock", theirs)); err != nil {
		t.Fatalf("%v: %s", err, said)
	}
	start(t, Options{Dir: dir})
	if _, err := os.Stat(filepath.Join(theirs, "lock")); err != nil {
		t.Errorf("root removed it: %v", err)
	}
}

// describe lists a folder's files with mode, owner and content.
func describe(t *testing.T, dir string) string {
	t.Helper()
	said, err := exec.Command("/bin/sh", "-c", "cd "+dir+" && find . -printf '%p %M %u %s %l\\n' | sort && cat file folder/inner").CombinedOutput()
	if err != nil {
		t.Fatalf("%v: %s", err, said)
	}
	return string(said)
}

// What this process has open, knows and types on is not the server's.
func TestServerInheritsNothing(t *testing.T) {
	secret := filepath.Join(t.TempDir(), "secret")
	if err := os.WriteFile(secret, []byte("x"), 0o600); err != nil {
		t.Fatal(err)
	}
	// As a shell leaves a file open for what it starts: not closed on exec.
	fd, err := syscall.Open(secret, syscall.O_RDWR, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer syscall.Close(fd)
	t.Setenv("WEIR_STRIPE_KEY", "sk_live_inherited")
	c := start(t, Options{})
	proc := fmt.Sprintf("/proc/%d/", c.server.cmd.Process.Pid)
	open, err := filepath.Glob(proc + "fd/*")
	if err != nil || len(open) < 3 {
		t.Fatalf("%d files open, %v", len(open), err)
	}
	for _, path := range open {
		target, err := os.Readlink(path)
		if err == nil && strings.HasPrefix(target, "/") && target != os.DevNull && target != c.Log() && !strings.HasPrefix(target, c.dataDir()) {
			t.Errorf("the server has %s open", target)
		}
	}
	env, err := os.ReadFile(proc + "environ")
	if err != nil || strings.Contains(string(env), "inherited") {
		t.Errorf("the server's environment, %v: %q", err, env)
	}
	if sid, err := syscallGetsid(c.server.cmd.Process.Pid); err != nil || sid != c.server.cmd.Process.Pid {
		t.Errorf("the server is in session %d, %v: want its own, without our terminal", sid, err)
	}
}

func syscallGetsid(pid int) (int, error) {
	sid, _, errno := syscall.Syscall(syscall.SYS_GETSID, uintptr(pid), 0, 0)
	if errno != 0 {
		return 0, errno
	}
	return int(sid), nil
}

// Everybody on the machine can read the arguments of every process.
func TestArgumentsHoldNoPassword(t *testing.T) {
	found, err := Find(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	dir := sharedDir(t)
	said := filepath.Join(dir, "arguments")
	if err := os.WriteFile(said, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	if err := os.Chmod(said, 0o666); err != nil {
		t.Fatal(err)
	}
	for _, program := range []string{"initdb", "postgres"} {
		script(t, dir, program, fmt.Sprintf(`echo "%s $*" >> %s; exec %s "$@"`, program, said, found.Path(program)))
	}
	c := start(t, Options{Binaries: Binaries{Dir: dir, Major: found.Major}})
	standby, err := c.Standby(t.Context(), nil)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { standby.Stop() })
	arguments, err := os.ReadFile(said)
	if err != nil {
		t.Fatal(err)
	}
	for _, program := range []string{"initdb ", "postgres "} {
		if !strings.Contains(string(arguments), program) {
			t.Errorf("%s wasn't run", program)
		}
	}
	if strings.Contains(string(arguments), c.password) {
		t.Errorf("the password is in:\n%s", arguments)
	}
}
