// Preloaded into a node with `--io posix`, to give it a sick host without root. Files in the directory $SICK_HOST switch the faults:
//
//   flush-ms    every flush takes so many milliseconds, or until the file is removed
//   full        every volume reports one free block
//   thin        every volume reports all of its blocks as free, like one that is thinly provisioned
//   lookup-ms   as flush-ms, for lookups of names that end in ".test"
//   NAME.test   the address of that name
//   clock-s     the wall clock is so many seconds ahead
#define _GNU_SOURCE
#include <dlfcn.h>
#include <netdb.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/statvfs.h>
#include <time.h>
#include <unistd.h>

#define REAL(name) ((__typeof__(&name))dlsym(RTLD_NEXT, #name))

static int read_word(const char *name, char word[64]) {
    char path[4096];
    snprintf(path, sizeof path, "%s/%s", getenv("SICK_HOST"), name);
    FILE *file = fopen(path, "r");
    if (!file) return 0;
    int found = fscanf(file, "%63s", word) == 1;
    fclose(file);
    return found;
}

static void delay(const char *name) {
    char word[64];
    for (long ms = 0; read_word(name, word) && ms < atol(word); ms += 50) usleep(50000);
}

int fsync(int fd) {
    delay("flush-ms");
    return REAL(fsync)(fd);
}

int fdatasync(int fd) {
    delay("flush-ms");
    return REAL(fdatasync)(fd);
}

int statvfs(const char *path, struct statvfs *volume) {
    char word[64];
    int is_full = read_word("full", word), is_thin = read_word("thin", word), result = REAL(statvfs)(path, volume);
    if (is_full) volume->f_bavail = 1;
    if (is_thin) volume->f_bavail = volume->f_blocks;
    return result;
}

int clock_gettime(clockid_t clock, struct timespec *time) {
    static __typeof__(&clock_gettime) real;
    if (!real) real = REAL(clock_gettime);
    char word[64];
    int is_wrong = clock == CLOCK_REALTIME && read_word("clock-s", word), result = real(clock, time);
    if (is_wrong) time->tv_sec += atol(word);
    return result;
}

int getaddrinfo(const char *host, const char *service, const struct addrinfo *hints, struct addrinfo **found) {
    char address[64];
    if (host && strstr(host, ".test")) {
        delay("lookup-ms");
        if (!read_word(host, address)) return EAI_NONAME;
        host = address;
    }
    return REAL(getaddrinfo)(host, service, hints, found);
}
