// For LD_PRELOAD: limits receive buffers as Linux's default net.core.rmem_max does.
#include <sys/socket.h>
#include <sys/syscall.h>
#include <unistd.h>

int setsockopt(int fd, int level, int name, const void *value, socklen_t length) {
  static const int stock_bytes = 212992;
  if (level == SOL_SOCKET && name == SO_RCVBUF && *(const int *)value > stock_bytes) value = &stock_bytes;
  return syscall(SYS_setsockopt, fd, level, name, value, length);
}
