/** `karst cluster start --accept-data-loss`. systemd owns the nodes' command lines, so the consent is a file in each data folder. */
import { shellWord } from '../common/shell.js'
import { lossConsentFile } from '../runtime/files/loss-consent-file.js'
import { dataPathOf, type Service } from './layout.js'
import { dataDirsOf } from './render.js'
import type { Plan, Step } from './steps.js'
import type { Host } from './topology.js'

/** A store's folder is a data directory of its node, or directly inside one. A member's is its data directory. */
export const lossConsentScript = (dataDirs: readonly string[]): string =>
  dataDirs
    .map(
      dir => `for folder in ${shellWord(dir)} ${shellWord(dir)}/*; do
  [ ! -f "$folder/STORE.json" ] && [ ! -f "$folder/PD.json" ] || install -m 600 /dev/null "$folder/${lossConsentFile}"
done`,
    )
    .join('\n')

const consentStep = (host: Host, service: Service): Step => ({
  kind: 'task',
  host,
  text:
    service === 'pd'
      ? 'let PD start from an earlier copy of its folder, and give up the writes that it lacks'
      : 'let the stores start from earlier copies of their folders, and give up the writes that those lack',
  run: async ({ script }) => {
    await script(host, lossConsentScript(service === 'pd' ? [dataPathOf(host.address, 'pd')] : dataDirsOf(host)))
  },
})

/** Only the services that the plan starts get the consent: a running one would keep it for a later start. */
export const withLossConsent = (plan: Plan): Plan => ({
  ...plan,
  stages: plan.stages.flatMap(stage => {
    const consents = stage.flatMap(step => (step.kind === 'start' ? consentStep(step.host, step.service) : []))
    return consents.length === 0 ? [stage] : [consents, stage]
  }),
})
