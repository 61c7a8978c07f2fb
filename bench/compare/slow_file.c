// A FUSE file system of one file, whose syncs take a given time and store nothing. slow_device.py makes a disk of it.
//
// Arguments: a file, and the milliseconds of a sync. Two more slow down reads and writes: the least milliseconds of each,
// and their MB/s. It mounts itself over that file, which keeps the bytes, and prints a line. It ends when it is unmounted.

#define _GNU_SOURCE
#include <errno.h>
#include <fcntl.h>
#include <linux/fuse.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/mount.h>
#include <sys/stat.h>
#include <sys/uio.h>
#include <time.h>
#include <unistd.h>

enum { DATA_BYTES_MAX = 1 << 20 };

static int fuse, file, sync_ms, request_ms, mb_per_second;
static struct {
    struct fuse_in_header header;
    union {
        struct fuse_read_in read;
        struct fuse_write_in write;
    };
    char data[DATA_BYTES_MAX];
} request;

static void fail(const char *what) {
    perror(what);
    exit(1);
}

// A negative length is an error number.
static void reply(void *body, ssize_t length) {
    size_t bytes = length < 0 ? 0 : length;
    struct fuse_out_header header = {sizeof header + bytes, length < 0 ? length : 0, request.header.unique};
    struct iovec parts[] = {{&header, sizeof header}, {body, bytes}};
    if (writev(fuse, parts, 2) < 0 && errno != ENOENT) fail("slow_file: reply");
}

// Waits until a read or a write would have ended that began at `due`.
static void take_time(struct timespec due, long bytes) {
    if (!mb_per_second) return;
    long transfer_ns = bytes * 1000 / mb_per_second, least_ns = request_ms * 1000000L;
    due.tv_nsec += transfer_ns > least_ns ? transfer_ns : least_ns;
    due.tv_sec += due.tv_nsec / 1000000000;
    due.tv_nsec %= 1000000000;
    clock_nanosleep(CLOCK_MONOTONIC, TIMER_ABSTIME, &due, NULL);
}

static void serve(void) {
    struct timespec begun;
    clock_gettime(CLOCK_MONOTONIC, &begun);
    switch (request.header.opcode) {
    case FUSE_INIT: {
        struct fuse_init_out out = {
            .major = FUSE_KERNEL_VERSION, .minor = FUSE_KERNEL_MINOR_VERSION, .flags = FUSE_BIG_WRITES | FUSE_MAX_PAGES,
            .max_write = DATA_BYTES_MAX, .max_pages = DATA_BYTES_MAX / getpagesize(),
        };
        return reply(&out, sizeof out);
    }
    case FUSE_GETATTR: {
        struct fuse_attr attr = {.ino = 1, .size = lseek(file, 0, SEEK_END), .mode = S_IFREG | 0600, .nlink = 1};
        struct fuse_attr_out out = {.attr_valid = 3600, .attr = attr};
        return reply(&out, sizeof out);
    }
    case FUSE_OPEN: {
        struct fuse_open_out out = {.open_flags = FOPEN_DIRECT_IO};
        return reply(&out, sizeof out);
    }
    case FUSE_READ: {
        ssize_t length = pread(file, request.data, request.read.size, request.read.offset);
        take_time(begun, length);
        return reply(request.data, length < 0 ? -errno : length);
    }
    case FUSE_WRITE: {
        ssize_t length = pwrite(file, request.data, request.write.size, request.write.offset);
        struct fuse_write_out out = {.size = length};
        take_time(begun, length);
        return reply(&out, length < 0 ? -errno : (ssize_t)sizeof out);
    }
    case FUSE_FSYNC:
        usleep(sync_ms * 1000);
        return reply(NULL, 0);
    default:
        return reply(NULL, -ENOSYS);
    }
}

int main(int count, char **arguments) {
    if (count != 3 && count != 5) return 2;
    sync_ms = atoi(arguments[2]);
    if (count == 5) {
        request_ms = atoi(arguments[3]);
        mb_per_second = atoi(arguments[4]);
    }
    if ((file = open(arguments[1], O_RDWR)) < 0) fail(arguments[1]);
    if ((fuse = open("/dev/fuse", O_RDWR)) < 0) fail("/dev/fuse");
    char options[96];
    snprintf(options, sizeof options, "fd=%d,rootmode=%o,user_id=0,group_id=0,allow_other", fuse, S_IFREG);
    if (mount("slow_file", arguments[1], "fuse", MS_NOSUID | MS_NODEV, options)) fail("slow_file: mount");
    puts("mounted");
    fflush(stdout);
    while (read(fuse, &request, sizeof request) > 0) serve();
    if (errno != ENODEV) fail("slow_file: read");
}
