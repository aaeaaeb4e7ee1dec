import { err, ok } from '../../common/result.js'
import type { PdNode } from '../../pd/pd-node.js'
import type { RpcHandler } from '../../transport/api.js'
import { runtimeValues } from '../../config/runtime-keys.js'
import { bytesPage, type StatusPage, type StatusRequest } from '../../http/status-http.js'

type Page = (request: StatusRequest) => Promise<StatusPage | undefined>

const backoffMs = 200

/** The request Configure takes the path of `POST config`, so that both have the same checks. The transport admits only admins. */
export const configureHandler =
  (node: PdNode, page: Page, values: () => object): RpcHandler<'Configure'> =>
  ({ changes }, respond) => {
    if (!node.isLeader) return respond(err(node.notLeader()))
    const report = (): void => {
      const online = Object.keys(runtimeValues(node.state.scheduling.tuning.settings)).join(',')
      respond(ok({ values: JSON.stringify(values()), online }))
    }
    if (changes === '{}')
      return node.confirmLeadership(result => {
        if (result.ok) report()
        else respond(result)
      })
    const request = { method: 'POST', path: '/pd/api/v1/config', search: '', query: new URLSearchParams(), headers: {} }
    page({ ...request, body: changes, trust: 'loopback' })
      .then(result => {
        const { code = 200, body } = bytesPage(result!)
        if (code === 200) return report()
        const { error: reason } = JSON.parse(Buffer.from(body).toString()) as { readonly error: string }
        respond(err(code === 503 ? { kind: 'ServerIsBusy', reason, backoffMs } : { kind: 'InvalidArgument', reason }))
      })
      .catch((error: unknown) => {
        respond(err({ kind: 'InvalidArgument', reason: String(error) }))
      })
  }
