// refuse ERRNO CALL,CALL... PROGRAM ARGUMENT...: runs a program in which these system calls fail with this error
// number, as on an old kernel, in an emulator or under a seccomp profile. Needs no privileges.
#include <err.h>
#include <linux/filter.h>
#include <linux/seccomp.h>
#include <stddef.h>
#include <stdlib.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/syscall.h>
#include <unistd.h>

#ifndef SYS_readlink  // Newer architectures have only the second.
#define SYS_readlink SYS_readlinkat
#endif

#define CALL(name) {#name, SYS_##name}
static const struct call {
  const char *name;
  unsigned number;
} CALLS[] = {
    CALL(copy_file_range), CALL(fadvise64), CALL(fallocate),  CALL(fdatasync), CALL(fstatfs),
    CALL(getpriority),     CALL(getrandom), CALL(linkat),     CALL(madvise),   CALL(prctl),
    CALL(preadv2),
    CALL(pwritev2),        CALL(readlink),  CALL(readlinkat), CALL(renameat2), CALL(rseq),
    CALL(setpriority),     CALL(statfs),    CALL(statx),      CALL(sched_getaffinity), {NULL, 0},
};

static void refuse(const char *name, unsigned error) {
  const struct call *call = CALLS;
  while (call->name && strcmp(call->name, name)) call++;
  if (!call->name) errx(2, "unknown system call %s; add it to %s", name, __FILE__);
  struct sock_filter steps[] = {
      BPF_STMT(BPF_LD | BPF_W | BPF_ABS, offsetof(struct seccomp_data, nr)),
      BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, call->number, 0, 1),
      BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_ERRNO | error),
      BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_ALLOW),
  };
  struct sock_fprog filter = {sizeof steps / sizeof *steps, steps};
  if (syscall(SYS_seccomp, SECCOMP_SET_MODE_FILTER, 0, &filter)) err(1, "cannot refuse %s", name);
}

int main(int count, char **arguments) {
  if (count < 4) errx(2, "usage: refuse ERRNO CALL,CALL... PROGRAM ARGUMENT...");
  if (prctl(PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0)) err(1, "cannot give up new privileges");
  for (char *name = strtok(arguments[2], ","); name; name = strtok(NULL, ",")) refuse(name, atoi(arguments[1]));
  execvp(arguments[3], arguments + 3);
  err(1, "cannot run %s", arguments[3]);
}
