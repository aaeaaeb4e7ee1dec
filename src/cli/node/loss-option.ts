import { Option } from 'commander'

export interface LossOptions {
  readonly acceptDataLoss?: true
}

/** It is no setting, because a configuration file would keep it for later starts. */
export const lossOption = (): Option =>
  new Option(
    '--accept-data-loss',
    'start even from earlier copies of the data folders, as when the whole cluster was put back; for one start only',
  )
