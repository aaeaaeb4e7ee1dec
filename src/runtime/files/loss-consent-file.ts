/** A file in a node's folder that stands for `--accept-data-loss`, where a service manager owns the command line. The node deletes it. */
export const lossConsentFile = 'ACCEPT_DATA_LOSS'
