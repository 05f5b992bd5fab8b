/* How long before its expiry the log and the status warn of a certificate. monitoring/alerts.yml
 * and the Ansible role use the same periods. */
#pragma once

enum {
    CERTIFICATE_WARNING_S = 14 * 86400,
    CA_WARNING_S = 90 * 86400 /* longer, because every client needs the new CA */
};
