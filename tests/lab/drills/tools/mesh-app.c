// The service of the drill `mesh`. It is a static program, because a process for each request is too slow in user-mode Linux.
//   mesh-app [SERVICE...]   answers each request on port 80 with 200, or with 502 and the name of a service that does not
//   mesh-app --check        the health check
// After SIGTERM, it serves for $LINGER_S more seconds, and then completes its open requests.
#include <netdb.h>
#include <pthread.h>
#include <signal.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

static const char OK[] = "HTTP/1.0 200 OK\r\n\r\n";
static char **services;
static atomic_int open_requests;

static int with_timeouts(int connection) {
  struct timeval limit = {.tv_sec = 4};
  setsockopt(connection, SOL_SOCKET, SO_RCVTIMEO, &limit, sizeof limit);
  setsockopt(connection, SOL_SOCKET, SO_SNDTIMEO, &limit, sizeof limit);
  return connection;
}

// True if a service answers, at the first attempt.
static int answers(const char *service) {
  struct addrinfo hints = {.ai_family = AF_INET, .ai_socktype = SOCK_STREAM}, *address;
  if (getaddrinfo(service, "80", &hints, &address)) return 0;
  char answer[64] = "";
  int connection = with_timeouts(socket(AF_INET, SOCK_STREAM, 0));
  if (!connect(connection, address->ai_addr, address->ai_addrlen) && dprintf(connection, "GET /\r\n\r\n") > 0)
    read(connection, answer, sizeof answer - 1);
  close(connection);
  freeaddrinfo(address);
  return !strcmp(answer, OK);
}

static void *respond(void *argument) {
  int connection = with_timeouts((long)argument);
  char request[4096], **service = services;
  if (read(connection, request, sizeof request) > 0) {
    while (*service && answers(*service)) service++;
    if (*service) dprintf(connection, "HTTP/1.0 502 %s from %s\r\n\r\n", *service, getenv("NODE"));
    else dprintf(connection, OK);
  }
  close(connection);
  open_requests--;
  return NULL;
}

static void *serve(void *listener) {
  long connection;
  while ((connection = accept((long)listener, NULL, NULL)) >= 0) {
    pthread_t thread;
    open_requests++;
    pthread_create(&thread, NULL, respond, (void *)connection);
    pthread_detach(thread);
  }
  return NULL;
}

int main(int count, char **arguments) {
  struct sockaddr_in address = {.sin_family = AF_INET, .sin_port = htons(80)};
  long listener = socket(AF_INET, SOCK_STREAM, 0);
  if (count > 1 && !strcmp(arguments[1], "--check")) return connect(listener, (void *)&address, sizeof address) != 0;
  services = arguments + 1;
  sigset_t stop;
  sigemptyset(&stop);
  sigaddset(&stop, SIGTERM);
  sigprocmask(SIG_BLOCK, &stop, NULL);
  signal(SIGPIPE, SIG_IGN);
  if (bind(listener, (void *)&address, sizeof address) || listen(listener, 128)) return 1;
  pthread_t server;
  pthread_create(&server, NULL, serve, (void *)listener);
  int received;
  sigwait(&stop, &received);
  sleep(atoi(getenv("LINGER_S")));
  shutdown(listener, SHUT_RDWR);
  while (open_requests) usleep(50000);
}
