/** A file in a store's folder that stands for `--accept-data-loss`, where a service manager owns the command line. The store deletes it. */
export const lossConsentFile = 'ACCEPT_DATA_LOSS'
