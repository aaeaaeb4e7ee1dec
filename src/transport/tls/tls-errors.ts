/** Plain words for OpenSSL's codes. */
import { refusesCertificate } from '../../common/errors.js'
import type { CallFailure } from '../api.js'

/**
 * The header that carries the reason for refusing a connection. A client that rejects the server's certificate sends it too,
 * instead of a request.
 */
export const refusalHeader = 'Karst-Refusal'
/** Accompanies a server's reason with a `DialRefusal`, or with `Other`. */
export const refusalCodeHeader = 'Karst-Refusal-Code'

const untrusted =
  'is not signed by a CA that the other side trusts (wrong CA): compare their CA files, and append any intermediate ' +
  'certificates to the certificate file'
const notCa = 'has an issuer that may not sign it: check basicConstraints and keyUsage of the CA and its intermediates'

/** Messages by certificate verification code. */
const certificateProblems: Readonly<Record<string, string>> = {
  UNABLE_TO_VERIFY_LEAF_SIGNATURE: untrusted,
  UNABLE_TO_GET_ISSUER_CERT_LOCALLY: untrusted,
  SELF_SIGNED_CERT_IN_CHAIN: untrusted,
  DEPTH_ZERO_SELF_SIGNED_CERT: untrusted,
  CERT_SIGNATURE_FAILURE: untrusted,
  CERT_UNTRUSTED: untrusted,
  UNABLE_TO_GET_ISSUER_CERT:
    'leads to an intermediate CA whose root the other side lacks (wrong CA): add the root to its CA file',
  CERT_NOT_YET_VALID: 'or its CA is not valid yet: check the clocks',
  INVALID_CA: notCa,
  PATH_LENGTH_EXCEEDED: notCa,
  UNSPECIFIED: 'fails verification: check its name constraints, critical extensions and key sizes with openssl verify',
}

/** Messages for the other side's TLS alerts, by the suffix of the error code. */
const alerts: Readonly<Record<string, string>> = {
  UNKNOWN_CA: "the other side does not trust the CA of this side's certificate (wrong CA)",
  CERTIFICATE_EXPIRED: "the other side found that this side's certificate, or its CA, has expired",
  BAD_CERTIFICATE: "the other side rejected this side's certificate (wrong CA or wrong host name)",
  CERTIFICATE_UNKNOWN: "the other side rejected this side's certificate (wrong CA or wrong host name)",
  UNSUPPORTED_CERTIFICATE: "the other side rejected the key usages of this side's certificate",
  CERTIFICATE_REQUIRED: 'the server requires a client certificate',
  PROTOCOL_VERSION: 'the two sides have no TLS version in common: use 1.2 or 1.3',
  UNSUPPORTED_PROTOCOL: 'the two sides have no TLS version in common: use 1.2 or 1.3',
  NO_SHARED_CIPHER: 'the two sides have no cipher in common',
}

/** @param code  why verification failed */
export function certificateProblem(whose: 'client' | 'server', code: string): string {
  const subject = `the ${whose}'s TLS certificate`
  if (code === 'CERT_HAS_EXPIRED') return `${subject}, or its CA, has expired: renew it`
  if (code === 'INVALID_PURPOSE')
    return `${subject}, or its CA, lacks the key usage ${whose}Auth or may not sign: issue it again`
  return `${subject} ${certificateProblems[code] ?? `is not valid: ${code}`}`
}

/** @param code  starts with ERR_SSL */
export function handshakeFailure(code: string): string {
  const cause = Object.entries(alerts).find(([ending]) => code.endsWith(`_${ending}`))?.[1]
  return `the TLS handshake failed: ${cause === undefined ? code : `${cause} (${code})`}`
}

export const wrongHost = (host: string | undefined, names: string | undefined): string =>
  `is not valid for ${host} (wrong host name): it names ${names ?? 'no host'}`

interface SecureSocket {
  readonly authorized: boolean
  readonly authorizationError: unknown
  getPeerX509Certificate(): { readonly subjectAltName: string | undefined } | undefined
}

/** Why a client must not use a connection whose handshake has finished. */
export function serverProblem(socket: SecureSocket, host: string): string | undefined {
  if (socket.authorized) return undefined
  const code = String(socket.authorizationError)
  // The message of `CredentialHooks.serverRefusal`, which has no code.
  if (code.includes(' ')) return code
  if (code !== 'ERR_TLS_CERT_ALTNAME_INVALID') return certificateProblem('server', code)
  return `the server's TLS certificate ${wrongHost(host, socket.getPeerX509Certificate()?.subjectAltName)}`
}

/** Why an outgoing connection failed. */
export const dialProblem = (error: Error): string => tlsProblem(error) ?? error.message

/** Undefined if the error is not one of TLS. */
export function tlsProblem(error: Error): string | undefined {
  const { code = '', host, cert } = error as { code?: string; host?: string; cert?: { subjectaltname?: string } }
  if (code === 'ERR_TLS_CERT_ALTNAME_INVALID')
    return `the server's TLS certificate ${wrongHost(host, cert?.subjectaltname)}`
  if (code === 'ERR_SSL_WRONG_VERSION_NUMBER' || /wrong version number|packet length too long/.test(error.message)) {
    return 'the server responded in plaintext to a TLS handshake: turn TLS on there, or connect without a certificate'
  }
  if (code.startsWith('ERR_SSL')) return handshakeFailure(code)
  // The server closed the connection during the handshake. Node adds `host` only to this kind of reset.
  if (code === 'ECONNRESET' && 'host' in error) return error.message
  return code in certificateProblems || /CERT|INVALID_PURPOSE/.test(code)
    ? certificateProblem('server', code)
    : undefined
}

/** For a list of addresses that did not respond: ` (REASON)` if TLS failed at one of them or its server is too old, otherwise ''. */
export function tlsCause(failures: readonly (CallFailure | undefined)[]): string {
  const reason = failures.find(
    one => one?.refusal === 'Tls' || one?.refusal === 'TooOld' || refusesCertificate(one?.refusal),
  )?.reason
  return reason === undefined ? '' : ` (${reason})`
}
