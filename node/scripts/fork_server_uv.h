/* Controls the fork server, a child process that initializes Lua once and forks each sandbox. It
 * never receives user data, so every sandbox starts clean. It is started on demand, and its
 * sandboxes die with it. */
#pragma once

/* The command-line argument that makes the server binary run as the fork server. */
#define SANDBOX_ARGUMENT "--run-scripts"

struct uv_loop_s;

/* Set `loop`, and zero the rest. */
struct fork_server {
    struct uv_loop_s *loop;
    struct uv_process_s *process; /* NULL while it is not running */
    int control;
};

/* Records how to re-execute this program. Call it at the start of main(). */
void fork_server_note_program(int argc, char **argv);

/* Starts a sandbox in a free slot. Returns a socket that is connected to it, or -1. */
int fork_server_fork(struct fork_server *server, unsigned slot);
/* Signals the slot's sandbox. SIGKILL also frees the slot. */
void fork_server_signal(struct fork_server *server, unsigned slot, int signal);
/* Kills the fork server and all sandboxes. */
void fork_server_kill(struct fork_server *server);
/* Does the same at shutdown, without waiting for the exit. */
void fork_server_close(struct fork_server *server);
