import { CertificateAuthority, type CertificateFiles, type IssueOptions } from './certificate-authority.js'

export type { CertificateFiles, IssueOptions }

/** The CA of the playground, benchmarks and tests. Its name tells it from that of a deployed cluster. */
export class TestAuthority extends CertificateAuthority {
  constructor(folder: string) {
    super(folder, 'karst test CA')
  }
}

/** Creates a test CA in the folder, and issues one certificate with it. */
export async function testCertificate(folder: string, name: string, options?: IssueOptions): Promise<CertificateFiles> {
  const authority = await new TestAuthority(folder).create()
  return await authority.issue(name, options)
}
