/** Plain words for OpenSSL's verification codes. Each text contains "TLS", by which callers tell it from a network failure. */

/** In the response to a refused connection: why. */
export const refusalHeader = 'Karst-Refusal'

const untrusted = new Set([
  'UNABLE_TO_VERIFY_LEAF_SIGNATURE', 'UNABLE_TO_GET_ISSUER_CERT', 'UNABLE_TO_GET_ISSUER_CERT_LOCALLY', 'SELF_SIGNED_CERT_IN_CHAIN',
  'DEPTH_ZERO_SELF_SIGNED_CERT', 'CERT_SIGNATURE_FAILURE', 'CERT_UNTRUSTED',
])

/** undefined: the code is not about a certificate. */
export function certificateProblem(whose: 'client' | 'server', code: string): string | undefined {
  const subject = `the ${whose}'s TLS certificate`
  if (untrusted.has(code)) return `${subject} is not signed by a CA that the other side trusts (wrong CA): compare their CA files`
  if (code === 'CERT_HAS_EXPIRED') return `${subject}, or its CA, has expired: renew it`
  if (code === 'CERT_NOT_YET_VALID') return `${subject} is not valid yet: check the clocks`
  return code === 'INVALID_PURPOSE' ? `${subject} lacks the extended key usage ${whose}Auth: issue it again` : undefined
}

/** Why an outgoing connection failed. */
export function dialProblem(error: Error): string {
  const { code = '', host, cert } = error as { code?: string; host?: string; cert?: { subjectaltname?: string } }
  if (code === 'ERR_TLS_CERT_ALTNAME_INVALID') {
    return `the server's TLS certificate is not valid for ${host} (wrong host name): it names ${cert?.subjectaltname ?? 'no host'}`
  }
  if (code === 'ERR_SSL_WRONG_VERSION_NUMBER' || /wrong version number|packet length too long/.test(error.message)) {
    return 'the server responded in plaintext to a TLS handshake: turn TLS on there, or connect without a certificate'
  }
  return certificateProblem('server', code) ?? (code.startsWith('ERR_SSL') ? `the TLS handshake failed: ${code}` : error.message)
}
