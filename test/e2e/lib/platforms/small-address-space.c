/* For LD_PRELOAD. As on an arm64 kernel with 39-bit addresses, a mapping of 512 GiB fails. */
#define _GNU_SOURCE
#include <dlfcn.h>
#include <errno.h>
#include <stddef.h>

typedef void *Map(void *, size_t, int, int, int, long);

void *mmap64(void *address, size_t bytes, int protection, int flags, int file, long offset) {
  if (bytes >> 39 == 0) return ((Map *)dlsym(RTLD_NEXT, "mmap64"))(address, bytes, protection, flags, file, offset);
  errno = ENOMEM;
  return (void *)-1;
}

Map mmap __attribute__((alias("mmap64")));
