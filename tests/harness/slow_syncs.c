// Preloaded into a node: each sync takes SYNC_MS longer while the file that SLOW_SYNCS_SWITCH names exists.
// Each slow sync appends a byte to that file.
#define _GNU_SOURCE
#include <dlfcn.h>
#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <sys/syscall.h>
#include <sys/uio.h>
#include <time.h>
#include <unistd.h>

static void delay(void) {
    int file = open(getenv("SLOW_SYNCS_SWITCH"), O_WRONLY | O_APPEND | O_CLOEXEC);
    if (file < 0) return;
    if (write(file, ".", 1) != 1) abort();
    close(file);
    struct timespec rest = {SYNC_MS / 1000, SYNC_MS % 1000 * 1000000L};
    while (nanosleep(&rest, &rest) != 0 && errno == EINTR) {}
}

int fsync(int file) {
    delay();
    return syscall(SYS_fsync, file);
}

int fdatasync(int file) {
    delay();
    return syscall(SYS_fdatasync, file);
}

ssize_t pwritev2(int file, const struct iovec *parts, int count, off_t position, int flags) {
    if (flags & (RWF_DSYNC | RWF_SYNC)) delay();
    __typeof__(pwritev2) *original = dlsym(RTLD_NEXT, "pwritev2");
    return original(file, parts, count, position, flags);
}
