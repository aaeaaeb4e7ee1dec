import { Identity, type Role } from '../src/common/roles.js'

/** A client whose certificate has been verified. */
export const certified = (
  name: string,
  role: Role,
  remote = name,
): { readonly remote: string; readonly identity: Identity } => ({
  remote,
  identity: new Identity(name, role, () => {}),
})
