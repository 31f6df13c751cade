// Preloaded into user-mode Linux before 6.13, which writes only 2,696 bytes of a process's XSAVE area. On a processor with AMX the area is
// larger, the host refuses a part of it with EFAULT, and the guest's init dies. This pads it.
#define _GNU_SOURCE
#include <dlfcn.h>
#include <elf.h>
#include <linux/ptrace.h>
#include <string.h>
#include <sys/uio.h>

static long (*real_ptrace)(int, int, void *, void *);

// The kernel's stacks are too small for the dynamic linker.
__attribute__((constructor)) static void find_ptrace(void) { real_ptrace = dlsym(RTLD_NEXT, "ptrace"); }

long ptrace(int request, int pid, void *address, void *data) {
  static char area[1 << 16];
  static struct iovec whole = {area, sizeof area};
  if (request == PTRACE_SETREGSET && (long)address == NT_X86_XSTATE) {
    const struct iovec *part = data;
    // The first read sets the length.
    if (whole.iov_len == sizeof area) real_ptrace(PTRACE_GETREGSET, pid, address, &whole);
    memcpy(area, part->iov_base, part->iov_len);
    data = &whole;
  }
  return real_ptrace(request, pid, address, data);
}
