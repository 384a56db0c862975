/* For kernels of user-mode Linux before 6.13 on processors with AMX, where the state of a process's registers is
 * larger than their buffer for it: the host refuses to set a part. This `ptrace` gets and sets the whole, and keeps
 * the rest by the address of their buffer. */
#include <errno.h>
#include <stdarg.h>
#include <stdint.h>
#include <stdlib.h>
#include <string.h>
#include <sys/ptrace.h>
#include <sys/syscall.h>
#include <sys/uio.h>
#include <unistd.h>

enum { XSTATE = 0x202, MAX_BYTES = 16384, SLOTS = 1 << 16 };

static struct {
    const void *buffer;
    size_t size;
    unsigned char *state;
} kept[SLOTS];

static size_t find_slot(const void *buffer)
{
    size_t slot = ((uintptr_t)buffer >> 4) * 0x9E3779B97F4A7C15u >> 48;
    while (kept[slot].buffer != NULL && kept[slot].buffer != buffer)
        slot = (slot + 1) % SLOTS;
    return slot;
}

long ptrace(enum __ptrace_request request, ...)
{
    va_list arguments;
    va_start(arguments, request);
    pid_t pid = va_arg(arguments, pid_t);
    void *address = va_arg(arguments, void *);
    void *data = va_arg(arguments, void *);
    va_end(arguments);

    if (request == PTRACE_PEEKTEXT || request == PTRACE_PEEKDATA || request == PTRACE_PEEKUSER) {
        long word; /* the system call stores it, the function returns it */
        if (syscall(SYS_ptrace, request, pid, address, &word) < 0)
            return -1;
        errno = 0;
        return word;
    }
    if ((request != PTRACE_GETREGSET && request != PTRACE_SETREGSET) || (uintptr_t)address != XSTATE)
        return syscall(SYS_ptrace, request, pid, address, data);

    static unsigned char state[MAX_BYTES];
    struct iovec whole = {state, MAX_BYTES};
    struct iovec *part = data;
    if (syscall(SYS_ptrace, PTRACE_GETREGSET, pid, address, &whole) < 0)
        return -1;
    if (part->iov_len > whole.iov_len)
        part->iov_len = whole.iov_len;
    size_t slot = find_slot(part->iov_base);
    if (request == PTRACE_SETREGSET) {
        if (kept[slot].buffer != NULL)
            memcpy(state, kept[slot].state, kept[slot].size);
        memcpy(state, part->iov_base, part->iov_len);
        return syscall(SYS_ptrace, PTRACE_SETREGSET, pid, address, &whole);
    }
    if (kept[slot].buffer == NULL) {
        kept[slot].buffer = part->iov_base;
        kept[slot].state = malloc(MAX_BYTES);
    }
    kept[slot].size = whole.iov_len;
    memcpy(kept[slot].state, state, whole.iov_len);
    memcpy(part->iov_base, state, part->iov_len);
    return 0;
}
