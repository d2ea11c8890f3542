// Serves a disk image as one FUSE file whose writes complete after a fixed delay. slow_volume.py puts a loop device on it.
//
// usage: slow_volume IMAGE MOUNT-POINT DELAY-MICROSECONDS
//
// Writes overlap without limit, as on a network volume below its caps. Reads are not delayed. It prints a line once it is mounted.
#define _GNU_SOURCE
#include <err.h>
#include <errno.h>
#include <fcntl.h>
#include <linux/fuse.h>
#include <poll.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/mount.h>
#include <sys/prctl.h>
#include <sys/stat.h>
#include <sys/uio.h>
#include <time.h>
#include <unistd.h>

enum { TRANSFER_MAX = 1 << 20, PAGE = 4096, PENDING_MAX = 1024 };

// All writes have the same delay, so they fall due in the order of their arrival.
static struct pending {
    uint64_t request;
    int64_t due_ns;
    uint32_t size;
} pending[PENDING_MAX];
static uint64_t arrived, completed;
static int fuse, image;
static int64_t delay_ns;

static int64_t now_ns(void) {
    struct timespec now;
    clock_gettime(CLOCK_MONOTONIC, &now);
    return now.tv_sec * 1000000000LL + now.tv_nsec;
}

static void respond(uint64_t request, int error, void *body, size_t size) {
    struct fuse_out_header header = {.len = sizeof header + size, .error = -error, .unique = request};
    struct iovec parts[] = {{&header, sizeof header}, {body, size}};
    // ENOENT means that the request was interrupted.
    if (writev(fuse, parts, 2) < 0 && errno != ENOENT) err(1, "cannot respond");
}

static void handle(const struct fuse_in_header *header) {
    static char data[TRANSFER_MAX];
    const void *body = header + 1;
    switch (header->opcode) {
    case FUSE_INIT: {
        // Without FUSE_ASYNC_DIO, the kernel would send one write at a time.
        struct fuse_init_out init = {
            .major = FUSE_KERNEL_VERSION, .minor = FUSE_KERNEL_MINOR_VERSION,
            .flags = FUSE_ASYNC_DIO | FUSE_ASYNC_READ | FUSE_BIG_WRITES | FUSE_MAX_PAGES,
            .max_background = PENDING_MAX, .congestion_threshold = PENDING_MAX,
            .max_write = TRANSFER_MAX, .max_pages = TRANSFER_MAX / PAGE,
        };
        respond(header->unique, 0, &init, sizeof init);
        break;
    }
    case FUSE_GETATTR:
    case FUSE_SETATTR: {
        struct fuse_attr_out file = {
            .attr_valid = 86400,
            .attr = {.ino = FUSE_ROOT_ID, .mode = S_IFREG | 0600, .nlink = 1, .size = lseek(image, 0, SEEK_END)},
        };
        respond(header->unique, 0, &file, sizeof file);
        break;
    }
    case FUSE_OPEN:
        respond(header->unique, 0, &(struct fuse_open_out){0}, sizeof(struct fuse_open_out));
        break;
    case FUSE_STATFS:
        respond(header->unique, 0, &(struct fuse_statfs_out){.st.bsize = PAGE}, sizeof(struct fuse_statfs_out));
        break;
    case FUSE_READ: {
        const struct fuse_read_in *range = body;
        ssize_t size = pread(image, data, range->size, range->offset);
        if (size < 0) err(1, "cannot read the image");
        respond(header->unique, 0, data, size);
        break;
    }
    case FUSE_WRITE: {
        const struct fuse_write_in *range = body;
        pending[arrived++ % PENDING_MAX] = (struct pending){header->unique, now_ns() + delay_ns, range->size};
        if (pwrite(image, range + 1, range->size, range->offset) != range->size) err(1, "cannot write the image");
        break;
    }
    case FUSE_FORGET:
    case FUSE_BATCH_FORGET:
    case FUSE_INTERRUPT:
        break;
    default:
        respond(header->unique, ENOSYS, NULL, 0);
    }
}

// Completes the writes that are due. Returns the time until the next one, or a second if there is none.
static struct timespec complete_writes(void) {
    for (; completed < arrived; completed++) {
        struct pending *oldest = &pending[completed % PENDING_MAX];
        int64_t left_ns = oldest->due_ns - now_ns();
        if (left_ns > 0) return (struct timespec){left_ns / 1000000000, left_ns % 1000000000};
        respond(oldest->request, 0, &(struct fuse_write_out){.size = oldest->size}, sizeof(struct fuse_write_out));
    }
    return (struct timespec){.tv_sec = 1};
}

int main(int count, char **arguments) {
    if (count != 4) errx(2, "usage: slow_volume IMAGE MOUNT-POINT DELAY-MICROSECONDS");
    delay_ns = atoll(arguments[3]) * 1000;
    if ((image = open(arguments[1], O_RDWR)) < 0) err(1, "%s", arguments[1]);
    if ((fuse = open("/dev/fuse", O_RDWR)) < 0) err(1, "/dev/fuse");
    prctl(PR_SET_PDEATHSIG, SIGKILL);
    // The default slack would add up to 50 µs to each write.
    prctl(PR_SET_TIMERSLACK, 1);

    char options[80];
    snprintf(options, sizeof options, "fd=%d,rootmode=%o,user_id=0,group_id=0", fuse, S_IFREG);
    if (mount("slow-volume", arguments[2], "fuse", 0, options)) err(1, "cannot mount %s", arguments[2]);
    puts("mounted");
    fflush(stdout);

    static _Alignas(uint64_t) char request[TRANSFER_MAX + PAGE];
    for (;;) {
        struct timespec timeout = complete_writes();
        // With a full queue, requests wait in the kernel.
        struct pollfd input = {.fd = fuse, .events = arrived - completed < PENDING_MAX ? POLLIN : 0};
        if (ppoll(&input, 1, &timeout, NULL) <= 0) continue;
        if (read(fuse, request, sizeof request) > 0) handle((struct fuse_in_header *)request);
        else if (errno == ENODEV) return 0;
    }
}
