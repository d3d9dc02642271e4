package main

import (
	"context"
	"crypto/sha256"
	_ "embed"
	"fmt"
	"log"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"github.com/weir-relay/weir/internal/trial/process"
)

var (
	//go:embed pom.xml
	pom string
	//go:embed Webhook.java
	webhookSource string
)

// java runs the classes of Kafka, Debezium and Webhook.java.
type java struct{ classPath string }

// installJava puts the jars and the consumer into the user's cache, unless they are there. If a program is missing, the
// error is exec.ErrNotFound.
func installJava(ctx context.Context, progress *log.Logger) (java, error) {
	for _, program := range []string{"java", "javac", "mvn"} {
		if _, err := exec.LookPath(program); err != nil {
			return java{}, err
		}
	}
	cache, err := os.UserCacheDir()
	if err != nil {
		return java{}, err
	}
	dir := filepath.Join(cache, "weir", fmt.Sprintf("debezium-%.6x", sha256.Sum256([]byte(pom+webhookSource))))
	j := java{classPath: dir + ":" + filepath.Join(dir, "jars", "*")}
	if _, err := os.Stat(filepath.Join(dir, "Webhook.class")); err == nil {
		return j, nil
	}
	progress.Print("installing Kafka and Debezium in ", dir)
	if err := writeFiles(dir, map[string]string{"pom.xml": pom, "Webhook.java": webhookSource}); err != nil {
		return java{}, err
	}
	err = runIn(ctx, dir, "mvn", "--batch-mode", "--quiet", "--strict-checksums", "-DoutputDirectory=jars",
		"org.apache.maven.plugins:maven-dependency-plugin:3.8.1:copy-dependencies")
	if err != nil {
		return java{}, err
	}
	return j, runIn(ctx, dir, "javac", "-proc:none", "-cp", j.classPath, "Webhook.java")
}

// jvm is a running Java process.
type jvm struct {
	*process.Relay
	pid int
}

// start runs a class in a folder, which also gets its log.
func (j java) start(dir string, classAndArgs ...string) (jvm, error) {
	settings := []string{
		"-cp", j.classPath, "-Xmx1g", "-Djava.io.tmpdir=" + dir, "-Dorg.slf4j.simpleLogger.defaultLogLevel=warn",
		"-XX:-UseDynamicNumberOfCompilerThreads", // compilerCPU would miss threads that have ended
	}
	command := exec.Command("java", append(settings, classAndArgs...)...)
	started, err := startIn(dir, command)
	if err != nil {
		return jvm{}, err
	}
	return jvm{Relay: started, pid: command.Process.Pid}, nil
}

// warmShare is the share of one core below which a JVM's compilers count as done.
const warmShare = 0.05

// warmUp repeats some work until the compilers are done, or the time is over. It returns their last share of a core.
func (j jvm) warmUp(limit time.Duration, work func() error) (float64, error) {
	deadline := time.Now().Add(limit)
	for {
		began := time.Now()
		before := j.compilerCPU()
		if err := work(); err != nil {
			return 0, err
		}
		share := float64(j.compilerCPU()-before) / float64(time.Since(began))
		if share < warmShare || time.Now().After(deadline) {
			return share, nil
		}
	}
}

// compilerCPU returns the CPU time of the just-in-time compilers. It ignores errors: other threads may end meanwhile.
func (j jvm) compilerCPU() (sum time.Duration) {
	dir := fmt.Sprintf("/proc/%d/task", j.pid)
	threads, _ := os.ReadDir(dir)
	for _, thread := range threads {
		name, _ := os.ReadFile(filepath.Join(dir, thread.Name(), "comm"))
		if strings.Contains(string(name), "Compiler") {
			id, _ := strconv.Atoi(thread.Name())
			took, _ := process.ThreadCPU(id)
			sum += took
		}
	}
	return sum
}
