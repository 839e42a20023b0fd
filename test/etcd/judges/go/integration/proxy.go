package integration

import (
	"io"
	"net"
	"sync"
)

// proxy forwards TCP connections to one address.
type proxy struct {
	listener net.Listener
	// New connections wait while gate is locked.
	gate  sync.Mutex
	mutex sync.Mutex
	open  []net.Conn
}

func newProxy(target string) (*proxy, error) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return nil, err
	}
	p := &proxy{listener: listener}
	go func() {
		for {
			client, err := listener.Accept()
			if err != nil {
				return
			}
			p.forward(client, target)
		}
	}()
	return p, nil
}

func (p *proxy) forward(client net.Conn, target string) {
	p.gate.Lock()
	defer p.gate.Unlock()
	server, err := net.Dial("tcp", target)
	if err != nil {
		client.Close()
		return
	}
	p.mutex.Lock()
	defer p.mutex.Unlock()
	p.open = append(p.open, client, server)
	go pipe(client, server)
	go pipe(server, client)
}

func pipe(to, from net.Conn) {
	io.Copy(to, from)
	to.Close()
	from.Close()
}

// drop closes all current connections.
func (p *proxy) drop() {
	p.mutex.Lock()
	defer p.mutex.Unlock()
	for _, connection := range p.open {
		connection.Close()
	}
	p.open = nil
}

func (p *proxy) close() {
	p.listener.Close()
	p.drop()
}
