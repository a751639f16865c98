/** What each connection of a crowd says before it falls silent. */
export const crowdKinds: Readonly<Record<string, string>> = {
  nothing: "",
  "HTTP/1.1": "GET /livez HTTP/1.1\r\nHost: localhost\r\n\r\n",
  "HTTP/2": "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\x04\0\0\0\0\0", // the preface and empty settings
  PostgreSQL: "\0\0\0\x08\x04\xd2\x16\x2f", // asks for TLS, and has not logged in yet
};
