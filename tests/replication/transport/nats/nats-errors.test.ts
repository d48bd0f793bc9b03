/** The advice that comes with a failed dial. */
import test from 'ava'
import { cannotConnect, HUNG_UP } from '../../../../replication/nats/dialer.js'

const toldOf = (reason: string): string => cannotConnect(['a:1'], new Error(reason)).message

test('a failure of TLS is not taken for a server that is not running', t => {
  t.regex(toldOf("server does not support 'tls'"), /does not offer TLS/)
  t.regex(toldOf('self-signed certificate'), /unknown authority/)
  t.regex(toldOf("Hostname/IP does not match certificate's altnames"), /another host name/)
  t.regex(toldOf("ca.pem doesn't exist"), /\): check that both sides use TLS/)
  t.regex(toldOf(HUNG_UP), /client certificate/)
  t.regex(toldOf('getaddrinfo ENOTFOUND tls.example'), /start nats-server/)
})
