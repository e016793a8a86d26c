/* The least that a client of HTTP does. PORT, CONNECTIONS, and REQUESTS are defined in front of this text. */
#include <arpa/inet.h>
#include <sys/epoll.h>

static int ask(int connection)
{
    static const char request[] = "GET / HTTP/1.1\r\nHost: localhost\r\n\r\n";
    return send(connection, request, sizeof request - 1, 0) == sizeof request - 1;
}

int main(void)
{
    struct sockaddr_in to = {AF_INET, htons(PORT), {htonl(INADDR_LOOPBACK)}};
    struct epoll_event events[CONNECTIONS];
    char response[4096];
    int poller = epoll_create1(0);
    for (int i = 0; i < CONNECTIONS; i++) {
        int connection = socket(AF_INET, SOCK_STREAM, 0);
        struct epoll_event event = {EPOLLIN | EPOLLET, {.fd = connection}};
        if (connect(connection, (void *)&to, sizeof to) || epoll_ctl(poller, EPOLL_CTL_ADD, connection, &event) ||
            !ask(connection))
            return 1;
    }
    for (int left = REQUESTS; left > 0;) {
        int ready = epoll_wait(poller, events, CONNECTIONS, 10000);
        if (ready <= 0)
            return 1;
        for (int i = 0; i < ready; i++, left--)
            if (recv(events[i].data.fd, response, sizeof response, 0) <= 0 || !ask(events[i].data.fd))
                return 1;
    }
}
