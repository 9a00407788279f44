// Command docker-entrypoint replaces the entrypoint of the official mongo image, which needs a
// shell. As in that image, MONGO_INITDB_ROOT_USERNAME and _PASSWORD create that user in an empty data
// directory and enable authentication. The scripts in /docker-entrypoint-initdb.d run after that.
package main

import (
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"time"
)

const server = "/usr/local/bin/mongod"

func main() {
	if err := run(os.Args[1:]); err != nil {
		fmt.Fprintln(os.Stderr, "docker-entrypoint:", err)
		os.Exit(1)
	}
}

// run expects the arguments that the operator passes: "mongod" and its flags, separated by spaces.
func run(args []string) error {
	if len(args) == 0 || args[0] != "mongod" {
		return fmt.Errorf("expected the arguments mongod FLAG..., got %q", args)
	}
	args[0] = server
	user, password := os.Getenv("MONGO_INITDB_ROOT_USERNAME"), os.Getenv("MONGO_INITDB_ROOT_PASSWORD")
	if user != "" && password != "" {
		// Written last, so that an interrupted first start is repeated.
		done := "/data/db/initialised"
		if _, err := os.Stat(done); err != nil {
			if err := initialise(user, password); err != nil {
				return err
			}
			if err := os.WriteFile(done, nil, 0o600); err != nil {
				return err
			}
		}
		args = append(args, "--auth")
	}
	return syscall.Exec(server, args, os.Environ())
}

// initialise creates the root user and runs the scripts. It runs the server without authentication,
// on loopback only.
func initialise(user, password string) error {
	scripts, err := readScripts("/docker-entrypoint-initdb.d")
	if err != nil {
		return err
	}
	createRoot := document(
		text("createUser", user), text("pwd", password),
		element(typeArray, "roles", document(text("0", "root"))), text("$db", "admin"),
	)
	child := exec.Command(server, "--bind_ip", "127.0.0.1", "--port", "27017", "--dbpath", "/data/db")
	child.Stdout, child.Stderr = os.Stdout, os.Stderr
	if err := child.Start(); err != nil {
		return err
	}
	err = runCommands("127.0.0.1:27017", append([][]byte{createRoot}, scripts...))
	_ = child.Process.Signal(syscall.SIGTERM)
	return errors.Join(err, child.Wait())
}

func runCommands(address string, commands [][]byte) error {
	var conn net.Conn
	var err error
	for range 300 {
		if conn, err = net.Dial("tcp", address); err == nil {
			break
		}
		time.Sleep(100 * time.Millisecond)
	}
	if err != nil {
		return fmt.Errorf("the server did not listen within 30 s: %w", err)
	}
	defer conn.Close()
	_ = conn.SetDeadline(time.Now().Add(30 * time.Second))
	for _, command := range commands {
		if _, err := conn.Write(message(command)); err != nil {
			return err
		}
		reply, err := readReply(conn)
		if err != nil {
			return err
		}
		// A user may exist after an interrupted first start.
		if !strings.Contains(reply, string(number("ok", 1))) && !strings.Contains(reply, "already exists") {
			return fmt.Errorf("the server refused a command: %q", reply)
		}
	}
	return nil
}
