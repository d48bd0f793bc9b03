/** The advice that comes with a failed dial. */
import test from 'ava'
import { cannotConnect } from '../../../../replication/transport/nats/nats-errors.js'

const toldOf = (reason: string): string => cannotConnect(['a:1'], new Error(reason)).message

test('a failure of TLS is not taken for a server that is not running', t => {
  for (const reason of ['tls', 'self-signed certificate', "ca.pem doesn't exist"]) {
    t.regex(toldOf(reason), /\): check that both sides use TLS/)
  }
  t.regex(toldOf('TIMEOUT'), /client certificate/)
  t.regex(toldOf('getaddrinfo ENOTFOUND tls.example'), /start nats-server/)
})
