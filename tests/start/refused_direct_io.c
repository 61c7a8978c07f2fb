// Preloaded into a node: files open with O_DIRECT, but each such write fails as a misaligned one does.
#define _GNU_SOURCE
#include <dlfcn.h>
#include <errno.h>
#include <fcntl.h>
#include <sys/uio.h>

ssize_t pwritev2(int file, const struct iovec *parts, int count, off_t position, int flags) {
    if (fcntl(file, F_GETFL) & O_DIRECT) {
        errno = EINVAL;
        return -1;
    }
    __typeof__(pwritev2) *original = dlsym(RTLD_NEXT, "pwritev2");
    return original(file, parts, count, position, flags);
}
