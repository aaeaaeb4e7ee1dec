import { CertificateAuthority } from './certificate-authority.js'

export type { CertificateFiles, IssueOptions } from './certificate-authority.js'

/** The CA of the playground, benchmarks and tests. Its name tells it from that of a deployed cluster. */
export class TestAuthority extends CertificateAuthority {
  constructor(folder: string) {
    super(folder, 'karst test CA')
  }
}
