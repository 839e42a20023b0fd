package integration

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"
)

// Member is one `kvraft serve` process. Clients reach it through a proxy, which can drop their connections.
type Member struct {
	ServerConfig ServerConfig
	// ElectionTicks is zero, because Stop itself waits for the loss of the leader.
	ElectionTicks int

	cluster  *ClusterV3
	args     []string
	etcdPort string
	httpPort string
	proxy    *proxy
	process  *exec.Cmd
	log      bytes.Buffer
}

type ServerConfig struct{}

func (ServerConfig) ReqTimeout() time.Duration { return RequestWaitTimeout }

// An idle connection would be stale after its node restarts.
var httpClient = &http.Client{Timeout: 10 * time.Second, Transport: &http.Transport{DisableKeepAlives: true}}

func newMember(t testing.TB, cluster *ClusterV3, index int, directory string) *Member {
	// Each member has three ports: for its peers, for etcd's API and for its metrics.
	ports := strings.Fields(os.Getenv("JUDGE_PORTS"))
	m := &Member{cluster: cluster, etcdPort: ports[3*index+1], httpPort: ports[3*index+2]}
	var nodes []string
	for i := 0; i < cluster.config.Size; i++ {
		nodes = append(nodes, fmt.Sprintf("%d=127.0.0.1:%s", i+1, ports[3*i]))
	}
	must(t, json.Unmarshal([]byte(os.Getenv("JUDGE_COMMAND")), &m.args))
	m.args = append(m.args, fmt.Sprint("--myid=", index+1), "--nodes="+strings.Join(nodes, ","), "--data-dir="+directory)
	m.args = append(m.args, "--etcd-port="+m.etcdPort)
	if strings.Contains(t.Name(), "CancelOnServer") {
		m.args = append(m.args, "--http-port="+m.httpPort)
	}
	if quota := cluster.config.QuotaBackendBytes; quota != 0 {
		m.args = append(m.args, fmt.Sprint("--max-state-bytes=", quota))
	}
	var err error
	m.proxy, err = newProxy("127.0.0.1:" + m.etcdPort)
	must(t, err)
	t.Cleanup(func() {
		m.kill(t)
		if t.Failed() {
			t.Logf("log of node %d:\n%s", index+1, &m.log)
		}
	})
	return m
}

func (m *Member) launch(t testing.TB) {
	process := exec.Command(m.args[0], m.args[1:]...)
	process.Stderr = &m.log
	// A test that panics runs no cleanup.
	process.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	must(t, process.Start())
	m.process = process
}

func (m *Member) kill(t testing.TB) {
	if m.process == nil {
		return
	}
	m.process.Process.Kill()
	m.process.Wait()
	if state := m.process.ProcessState; state.Exited() {
		t.Errorf("a node has ended by itself: %v", state)
	}
	m.process = nil
	m.proxy.drop()
}

// Stop kills the node with SIGKILL.
func (m *Member) Stop(t testing.TB) {
	if m.args == nil {
		t.Fatal("a shared node cannot be stopped; remove this test from CAN_SHARE")
	}
	m.kill(t)
	m.cluster.awaitLeaderLoss(t)
}

// Restart starts the node on its old data, and returns once it listens.
func (m *Member) Restart(t testing.TB) error {
	m.launch(t)
	eventually(t, "a restarted member listens", func() bool {
		_, err := m.status()
		return err == nil
	})
	return nil
}

// WaitOK returns once the node serves a linearizable read.
func (m *Member) WaitOK(t testing.TB) {
	eventually(t, "a member serves a read", func() bool {
		return m.call("kv/range", `{"key":"Lw=="}`, &struct{}{}) == nil
	})
}

// Bridge is etcd's name for the proxy, which the member itself controls here.
func (m *Member) Bridge() *Member { return m }

func (m *Member) GRPCURL() string     { return m.proxy.listener.Addr().String() }
func (m *Member) DropConnections()    { m.proxy.drop() }
func (m *Member) PauseConnections()   { m.proxy.gate.Lock() }
func (m *Member) UnpauseConnections() { m.proxy.gate.Unlock() }

// Stop and Restart return only when they are done, so there is nothing to wait for.
func (m *Member) StopNotify() <-chan struct{}  { return closedChannel() }
func (m *Member) ReadyNotify() <-chan struct{} { return closedChannel() }

func closedChannel() <-chan struct{} {
	channel := make(chan struct{})
	close(channel)
	return channel
}

// kvraft's names for the metrics that the tests read.
var metricNames = map[string]string{"etcd_debugging_mvcc_watcher_total": "kvraft_etcd_watches"}

func (m *Member) Metric(name string, _ ...string) (string, error) {
	response, err := httpClient.Get("http://127.0.0.1:" + m.httpPort + "/metrics")
	if err != nil {
		return "", err
	}
	defer response.Body.Close()
	page, err := io.ReadAll(response.Body)
	match := regexp.MustCompile(`(?m)^` + metricNames[name] + `(?:\{.*\})? (\S+)$`).FindSubmatch(page)
	if match == nil {
		return "", fmt.Errorf("no metric for %s (read error: %v)", name, err)
	}
	return string(match[1]), nil
}

type status struct {
	Header struct {
		MemberID string `json:"member_id"`
	}
	// Leader is empty if the member knows no leader.
	Leader string
}

func (m *Member) status() (result status, err error) {
	err = m.call("maintenance/status", "{}", &result)
	return result, err
}

// call uses the JSON gateway, and bypasses the proxy.
func (m *Member) call(path, request string, result interface{}) error {
	response, err := httpClient.Post("http://127.0.0.1:"+m.etcdPort+"/v3/"+path, "application/json", strings.NewReader(request))
	if err != nil {
		return err
	}
	defer response.Body.Close()
	if response.StatusCode != http.StatusOK {
		return fmt.Errorf("%s: %s", path, response.Status)
	}
	return json.NewDecoder(response.Body).Decode(result)
}
